# CONTRIBUTING.md explains these targets.
.PHONY: build test lint generate release

build:
	CGO_ENABLED=0 go build ./cmd/lateral

test:
	go test ./...

lint:
	.ci/run lint

# Generated files are written by the tests that otherwise compare them with the code.
generate:
	go test -tags ci ./internal/base/ccf ./internal/app/cli ./internal/ops/health ./internal/cluster/jcs ./internal/redis/resp ./internal/redis/setting ./internal/testutil/sim ./internal/base/javaser ./internal/ops/metrics -update

# Without VERSION the packages are named after the commit's tag, or else its date.
release:
	go run ./packaging $(if $(VERSION),-version '$(VERSION)')
