# Tests pull requests and main. The other workflows call this one, so that the test environment is defined once.
name: test

on:
  pull_request:
  push:
    branches: [main]
  workflow_call:
    inputs:
      long:
        description: Run the parts of `make test-long` instead of `.ci/run`
        type: boolean
        default: false

permissions:
  contents: read

# A push to a pull request cancels its previous run.
concurrency:
  group: test-${{ github.event.pull_request.number || github.run_id }}
  cancel-in-progress: true

jobs:
  # The matrix comes from the Makefile, so that it cannot miss a part.
  plan:
    runs-on: ubuntu-24.04
    outputs:
      commands: ${{ steps.parts.outputs.commands || '[".ci/run"]' }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - id: parts
        if: inputs.long
        shell: bash
        run: |
          commands=$(make test-long-parts | jq --raw-input --null-input --compact-output '["make test-long PART=" + inputs]')
          echo "commands=$commands" >>"$GITHUB_OUTPUT"

  test:
    needs: plan
    strategy:
      fail-fast: false
      matrix:
        command: ${{ fromJSON(needs.plan.outputs.commands) }}
    runs-on: ubuntu-24.04
    # Without a cache, a job first compiles all dependencies. Some long parts also compile RocksDB.
    timeout-minutes: 180
    # The steps run as root, so scripts/setup.sh installs the system packages, including Java and Maven for the long tests.
    container:
      # Pins the compiler. A test checks that the other workflows and the Dockerfile use the same image.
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
      - uses: actions/setup-node@v6
        with:
          node-version: 20
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      - uses: actions/cache/restore@v5
        id: cache
        with:
          path: |
            ${{ env.VT_CACHE_DIR }}
            /usr/local/cargo/registry
          key: >-
            test-${{ hashFiles('.github/workflows/test.yml', '.cargo/config.toml', 'Cargo.*',
            'scripts/setup.sh', 'scripts/rocksdb*.sh', 'tests/requirements.txt', 'tests/ui/package-lock.json') }}
      - run: ${{ matrix.command }}
      # The parts use the cache of `.ci/run`. None of them builds everything, and a cache for each would exceed the repository's quota.
      - uses: actions/cache/save@v5
        if: ${{ !inputs.long && steps.cache.outputs.cache-hit != 'true' }}
        with:
          path: |
            ${{ env.VT_CACHE_DIR }}
            /usr/local/cargo/registry
          key: ${{ steps.cache.outputs.cache-primary-key }}
