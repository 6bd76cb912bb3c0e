# Tests pull requests and main. The other workflows call this one, so that the test environment is defined once.
name: test

on:
  pull_request:
  push:
    branches: [main]
  workflow_call:
    inputs:
      long:
        description: Run `make test-long` instead of `.ci/run`
        type: boolean
        default: false

permissions:
  contents: read

# A push to a pull request cancels its previous run.
concurrency:
  group: test-${{ github.event.pull_request.number || github.run_id }}
  cancel-in-progress: true

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    # The steps run as root, so scripts/setup.sh installs the system packages, including Java and Maven for the long tests.
    container:
      # Pins the compiler. A test checks that release.yml and the Dockerfile use the same image.
      image: rust:1.95.0-bookworm
      # The tests mount file systems and create network namespaces. An init process reaps the servers that they kill.
      options: --privileged --init --shm-size=2g
    env:
      VT_CACHE_DIR: /cache
    steps:
      - uses: actions/checkout@v5
        with:
          # The upgrade tests build earlier releases from the history.
          fetch-depth: 0
          persist-credentials: false
      - name: Let Git read the checkout, which belongs to another user
        run: git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/setup-node@v4
        with:
          node-version: 20
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - uses: actions/cache@v4
        with:
          path: |
            ${{ env.VT_CACHE_DIR }}
            /usr/local/cargo/registry
          key: >-
            ${{ inputs.long && 'long' || 'test' }}-${{ hashFiles('.github/workflows/test.yml', '.cargo/config.toml', 'Cargo.*',
            'scripts/setup.sh', 'scripts/rocksdb*.sh', 'tests/requirements.txt', 'tests/ui/package-lock.json',
            'tests/e2e/llm/requirements.txt', 'tests/e2e/llm/package-lock.json') }}
      - run: ${{ inputs.long && 'make test-long' || '.ci/run' }}
