# Runs every night: `make test-long` with one job per part, the fuzzers, and the check for vulnerable dependencies.
name: test-long

on:
  schedule:
    - cron: "23 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  test:
    uses: ./.github/workflows/test.yml
    with:
      long: true

  fuzz:
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    container: rust:1.95.0-bookworm
    env:
      VT_CACHE_DIR: /cache
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Let Git read the checkout, which belongs to another user
        run: git config --system --add safe.directory "$GITHUB_WORKSPACE"
      # Each night continues from the inputs of the last successful one.
      - uses: actions/cache@v5
        with:
          path: /cache/target/fuzz/corpus
          key: fuzz-corpus-${{ github.run_id }}
          restore-keys: fuzz-corpus-
      - run: make fuzz
      - uses: actions/upload-artifact@v6
        if: failure()
        with:
          name: fuzz-failures
          path: |
            /cache/target/fuzz/failures
            /cache/target/fuzz/logs

  advisories:
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Install the cargo-deny that the lints use
        run: pipx install "$(grep --only-matching '^[a-z-]*cargo-deny==[0-9.]*' tests/requirements.txt)"
      - run: cargo deny --locked check advisories
