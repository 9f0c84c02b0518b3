# The few commands to know. What they do in detail is in tools/setup.sh and `cargo xtask`.

# Outside of the repository, so that every checkout shares one set of compiled dependencies.
export CARGO_TARGET_DIR ?= $(or $(XDG_CACHE_HOME),$(HOME)/.cache)/dragnet/target
BIN := $(CARGO_TARGET_DIR)/release
# Built by the set-up in a quarter of the time that the crate takes, which links it when it is told where it is.
ifeq ($(shell uname -s),Linux)
export ROCKSDB_LIB_DIR ?= $(shell tools/rocksdb.sh --where)
export ROCKSDB_STATIC ?= 1
endif

# A fresh checkout has no next build: what the compiler notes for one is gigabytes, and a tenth of its time.
ifdef CI
export CARGO_INCREMENTAL ?= 0
endif

.DEFAULT_GOAL := help
.PHONY: help demo cluster test bench setup build dist install env

# Where `make install` puts it; ~/.local/bin is on most people's PATH, and needs no root.
PREFIX ?= $(HOME)/.local

help: ## show this list
	@awk -F ':.*## ' '/^[a-z]+:.*## / { printf "  make %-8s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

# One program has all that the demo starts. Its dependencies have the features of the whole workspace, so `make test` uses them again.
demo: ## build Dragnet and watch it hunt on this machine
	@tools/setup.sh build
	@echo "building Dragnet, which takes a quarter of an hour the first time and seconds later"
	@cargo build --locked --release --package dragnet
	@"$(BIN)/dragnet" up --demo

cluster: setup build ## start a Kubernetes cluster here with the quickstart running, to play with
	@e2e/cluster/play.sh "$(BIN)"

test: setup ## check everything that CI checks
	@cargo --locked xtask verify

bench: setup build ## measure against yara, redis-server and PostgreSQL; with RULES=FOLDER those rules alone
ifdef RULES
	@"$(BIN)/bench" scan --rules "$(RULES)"
else
	@"$(BIN)/bench" scan
	@"$(BIN)/bench" kv
	@"$(BIN)/bench" scheduler
	@"$(BIN)/bench" sweep
	@"$(BIN)/bench" operator
endif

setup: ## install what is missing to build and test (Debian), or say what is
	@tools/setup.sh

build: ## build the programs
	@tools/setup.sh build
	@cargo build --locked --release --workspace --bins

dist: ## make a .deb and a .tar.gz in target/dist, built for speed
	@tools/setup.sh package
	@cargo build --locked --profile dist --package dragnet
	@tools/package.sh dist "$(CARGO_TARGET_DIR)/dist/dragnet" target/dist

install: ## install it on this machine, PREFIX=/usr/local or where you say
	@tools/package.sh check "$(PREFIX)"
	@tools/setup.sh build
	@cargo build --locked --release --package dragnet
	@tools/package.sh install "$(BIN)/dragnet" "$(PREFIX)"

env: ## print the variables that cargo is given here, for calling it by hand
	@printf "export %s='%s'\\n" CARGO_TARGET_DIR '$(CARGO_TARGET_DIR)' \
		$(if $(ROCKSDB_LIB_DIR),ROCKSDB_LIB_DIR '$(ROCKSDB_LIB_DIR)' ROCKSDB_STATIC '$(ROCKSDB_STATIC)')
