.PHONY: test proof deps lint fmt ci versions dist

test: deps ## test every module on real servers
	@.ci/test

FOR ?= 10m
proof: deps ## run the long fault tests: make proof FOR=30m
	@go run ./verify/cmd/proof -for $(FOR)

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
