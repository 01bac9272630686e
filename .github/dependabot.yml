version: 2

updates:
  - package-ecosystem: github-actions
    directory: /
    schedule:
      interval: monthly
    groups:
      actions:
        patterns: ["*"]

  # The package has no dependencies, and uv resolves the pins of its development tools together.
  # The limit of 0 allows only security updates.
  - package-ecosystem: pip
    directory: /python
    schedule:
      interval: weekly
    open-pull-requests-limit: 0

  # A version in go.mod is a minimum for every program that imports the module, and the workspace
  # tests with the highest of all modules.
  - package-ecosystem: gomod
    directories: ["/", "/**/*"]
    schedule:
      interval: weekly
    open-pull-requests-limit: 0
