# `make run` and `make test` install what they need on a fresh Debian machine.
SHELL := /bin/bash
.SHELLFLAGS := -eu -o pipefail -c
.DEFAULT_GOAL := help

export CGO_ENABLED ?= 0
BIN      := bin
PROGRAMS := mesh mesh-controller mesh-catalogue mesh-builder mesh-host mesh-registry mesh-ingress mesh-genesis mesh-lab
VERSION  := $(shell git describe --tags --always --dirty 2>/dev/null || echo dev)
GOBUILD  := go build -trimpath -buildvcs=false -ldflags '-s -w -X main.version=$(VERSION)'
GOLANGCI := v2.15.0
NFPM     := v2.48.0
CONCURRENT := ./internal/bus ./internal/ingress/... ./internal/protocol/stream ./reconcile/work ./reconcile/extension \
	./reconcile/dispatch ./reconcile/internal/streams ./reconcile/host/commands ./reconcile/host/services

.PHONY: help
help: ## List the targets
	@grep -hE '^[a-z-]+:.*## ' $(MAKEFILE_LIST) | sed 's/:.*## /\t/' | expand -t 18

.PHONY: deps
deps: ## Install missing Debian packages (requires root)
	@scripts/deps

.PHONY: deps-run
deps-run: ## Install only what a mesh and `make run` need
	@scripts/deps run

.PHONY: build
build: ## Build the programs into bin/
	@echo "compiling the programs into $(BIN)/, which takes a few minutes the first time"
	@$(GOBUILD) -o $(BIN)/ $(addprefix ./cmd/,$(PROGRAMS))

.PHONY: cross-compile
cross-compile: ## Check that the CLI compiles for every platform of a release
	@while read -r target; do echo "compiling the CLI for $$target"; \
		GOOS=$${target%/*} GOARCH=$${target#*/} $(GOBUILD) -o /dev/null ./cmd/mesh; done <packages/targets

.PHONY: packages
packages: ## Build a release into dist/ (TARGETS="linux/amd64 darwin/arm64" selects platforms)
	@scripts/deps packages
	@scripts/packages $(NFPM) $(VERSION) $(or $(DIST),dist) $(TARGETS)

.PHONY: run
run: PROGRAMS := mesh mesh-host mesh-registry mesh-genesis # the mesh builds the others
run: deps-run build ## Install a mesh here, deploy an application and update it
	@scripts/run

.PHONY: carried
carried: deps build ## Build dist/mesh, the installer for air-gapped machines
	@$(GOBUILD) -o $(BIN)/ ./cmd/mesh-carried
	@scripts/carried dist/mesh $(BIN) $(or $(LANGUAGES),go)

.PHONY: test
test: deps ## Run the unit and integration tests, and those on one installed mesh
	@TIER=standard scripts/test

.PHONY: test-long
test-long: deps ## Run the tests that `make test` leaves out (GROUP=lab selects groups, GROUP=auto chooses one)
	@TIER=long TEST_LOG=.cache/test-long.json scripts/test

.PHONY: test-short
test-short: ## Run the unit tests, which need no server or engine
	@TIER=unit scripts/test

.PHONY: test-integration
test-integration: deps ## Run the part of `make test` that installs no mesh
	@TIER=integration scripts/test

.PHONY: test-e2e
test-e2e: deps ## Run the part of `make test` that installs a mesh
	@TIER=e2e scripts/test

.PHONY: test-api
test-api: deps ## Check the Go API, commands, routes and migrations against each release
	@PACKAGES=./e2e/compat TEST_LOG=.cache/test-api.json scripts/test -tags compat -run '^TestReleased'

.PHONY: test-compat
test-compat: deps ## Run test-api's checks, and upgrade a mesh of each release
	@PACKAGES=./e2e/compat TEST_LOG=.cache/test-compat.json scripts/test -tags compat

.PHONY: test-ha
test-ha: ## Power off each machine of a replicated control plane during builds and deploys, and a database's leader (ONLY=Database)
	@scripts/deps $(if $(filter Database,$(ONLY)),cluster,ha)
	@PACKAGES=./e2e/lab TEST_LOG=.cache/test-ha.json scripts/test -tags ha -v -run '^TestHA$(ONLY)'

.PHONY: test-packages
test-packages: deps ## Install and upgrade a mesh from the packages, on lab machines
	@PACKAGES='./e2e/release ./genesis/internal/convert' TEST_LOG=.cache/test-packages.json scripts/test -tags packages -timeout 1h

.PHONY: test-platforms
test-platforms: ## Test on Debian 13, under systemd in QEMU, an arm64 build under emulation, and the Windows CLI under Wine
	@scripts/deps platforms
	@PACKAGES=./e2e TEST_LOG=.cache/test-windows.json scripts/test -tags platforms -timeout 1h -run TestWindowsCLI
	@PACKAGES=./builder TEST_LOG=.cache/test-arm64.json scripts/test -tags platforms -run TestARM64
	@PACKAGES=./e2e/platforms TEST_LOG=.cache/test-platforms.json scripts/test -tags platforms -timeout 2h

.PHONY: test-machines
test-machines: ## Test cloud-init joins, virtual machines and network installation with QEMU guests (ONLY=name selects tests)
	@scripts/deps machines
	@PACKAGES=./e2e/machines TEST_LOG=.cache/test-machines.json scripts/test -tags machines -parallel 16 -timeout 2h -run 'Test.*$(ONLY)'

.PHONY: test-mutants
test-mutants: deps ## Remove each listed safety check in turn, and require a test to fail
	@PACKAGES=./internal/test/mutants TEST_LOG=.cache/test-mutants.json scripts/test -tags mutants -timeout 1h -v

.PHONY: race
race: deps ## Run all tests under the race detector, including the programs that they start
	@TEST_LOG=.cache/race.json scripts/test -race -timeout 3h

.PHONY: race-short
race-short: deps ## Run the tests of the most concurrent packages under the race detector
	@PACKAGES='$(CONCURRENT)' TIER=integration TEST_LOG=.cache/race-short.json scripts/test -race

.PHONY: soak
soak: deps ## Run the stress tests at full size, an hour for each loop (SOAK=3h for longer, ONLY=name for one)
	@MESH_SOAK=$(or $(SOAK),1h) scripts/test -timeout 24h -v -run 'Soak.*$(ONLY)'

.PHONY: fuzz
fuzz: ## Run each fuzz target for a minute
	@scripts/fuzz 60s

.PHONY: lint
lint: deps ## Check formatting and types, and run the linters
	@scripts/lint $(GOLANGCI)

.PHONY: bench
bench: ## Run the benchmarks (ONLY=queue selects by directory)
	@scripts/deps bench
	@scripts/bench

.PHONY: generate
generate: ## Regenerate the JSON Schemas, the reference pages, the systemd unit and the example plugin's go.mod
	@go -C examples/plugin-widgets mod tidy
	@go test -trimpath -vet=off ./schema ./internal/test/manual ./internal/reasons ./reconcile ./reconcile/host/systemd \
		./controller $(addprefix ./cmd/,$(PROGRAMS)) \
		-run '^Test(Manual|ParseErrorsMatchGoldenFiles|JSONSchemasAreUpToDate|PackagedUnitIsUpToDate|ReasonsPage|(Event|Field|Method|Metric|Settings)Reference)$$' -update

.PHONY: verify
verify: lint test ## Lint and test

.PHONY: clean
clean: ## Uninstall the mesh of `make run` and remove build output
	@scripts/clean
