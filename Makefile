.PHONY: test proof deps lint fmt ci versions dist

test: deps ## test every module on real servers
	@.ci/test

FOR ?= 10m
SHARD ?= 1/1
proof: deps ## run the long tests, the mutants, and random searches for FOR: make proof FOR=30m SHARD=2/4
	@go run ./verify/cmd/proof -for $(FOR) -shard $(SHARD)

deps: ## install missing test dependencies
	@.ci/deps

lint: ## run static analysis
	@.ci/lint
	@.ci/python lint

fmt:
	gofmt -w .
	.ci/python fmt

ci: ## run all required checks
	@.ci/run

versions: ## pin sibling modules to HEAD; see .ci/versions
	@.ci/versions

dist: ## build archives, packages and wheels for all platforms in dist/
	@.ci/dist
