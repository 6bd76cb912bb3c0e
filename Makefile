# The everyday commands. Each installs what it misses first (scripts/setup.sh) and builds outside the checkout,
# in CARGO_TARGET_DIR or, by default, $VT_CACHE_DIR/target.
SHELL := /bin/bash
export VT_CACHE_DIR ?= $(or $(XDG_CACHE_HOME),$(HOME)/.cache)/vt
export CARGO_TARGET_DIR ?= $(VT_CACHE_DIR)/target
in_env := scripts/with-env.sh

quick := $(CARGO_TARGET_DIR)/quick

# Of `release`; docs/internals/releasing.md explains them.
OUT = dist
REGISTRY =
TAG =

.PHONY: help build package release print-bin-dir check test test-long bench demo demo-cluster fix setup setup-test

help: ## list the commands
	@sed -n 's/^\([a-z-]*\):.*## /\1\t/p' Makefile | expand -t 16

build: setup ## build all programs for release
	$(in_env) cargo build --release --workspace --bins

package: build ## make a .deb and a .tar.gz of the programs
	$(in_env) scripts/package.sh "$(CARGO_TARGET_DIR)/release" "$(CARGO_TARGET_DIR)/packages"

release: ## make packages, image, charts and checksums of this commit, in dist
	@scripts/setup.sh release
	$(in_env) scripts/release/make.sh "$(OUT)" "$(REGISTRY)" "$(TAG)"

print-bin-dir: ## print the folder that `build` puts the programs into
	@echo "$(CARGO_TARGET_DIR)/release"

check: setup-test ## check format, types and lints, and run the crates' own tests
	$(in_env) scripts/test.sh check

test: setup-test ## also test whole programs, clusters, charts and the page, as CI does
	$(in_env) scripts/test.sh test

test-long: setup-test ## also run the slowest tests, and random ones for longer
	$(in_env) scripts/test.sh long

bench: setup ## run the benchmarks, on a release build
	$(in_env) cargo bench --workspace --bench '*'

# Demonstrations are built in a hurry: without link-time optimisation, and only the programs that they need.
demo: ## start a single node with sample traces in it
	@[ -x "$(quick)/vtsingle" ] || echo 'The first demo compiles RocksDB, then vtsingle, which takes a while. Later ones start at once.'
	@scripts/setup.sh build
	$(in_env) cargo build --profile quick --no-default-features -p vtsingle
	VT_BIN_DIR="$(quick)" $(in_env) scripts/demo.sh

demo-cluster: setup ## start a cluster, kill a storage node under load, count the spans
	$(in_env) cargo build --profile quick --no-default-features -p vtstorage -p vtinsert -p vtselect -p vtctl
	VT_BIN_DIR="$(quick)" $(in_env) scripts/demo-cluster.sh

fix: setup-test ## format, and apply what clippy and ruff can fix by themselves
	$(in_env) ruff check --no-cache --fix .
	$(in_env) ruff format --no-cache .
	npm --prefix tests/ui run --silent format -- --write
	$(in_env) cargo fmt --all
	$(in_env) cargo clippy --workspace --all-targets --fix --allow-dirty --allow-staged

setup:
	@scripts/setup.sh build

setup-test:
	@scripts/setup.sh test
