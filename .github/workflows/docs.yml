name: Docs

on:
  push:
    branches: [main]
  pull_request:
  workflow_dispatch:

permissions:
  contents: read

jobs:
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - run: make docs
      - uses: actions/upload-pages-artifact@v5
        with:
          path: build/docs/site

  # In the repository's settings, the source of Pages must be "GitHub Actions".
  publish:
    needs: build
    if: github.ref == 'refs/heads/main' && github.repository == 'redlatch/redlatch'
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    concurrency: pages # one deployment at a time
    permissions:
      pages: write
      id-token: write # identifies this workflow to Pages
    environment:
      name: github-pages
      url: ${{ steps.deployment.outputs.page_url }}
    steps:
      - uses: actions/deploy-pages@v5
        id: deployment
