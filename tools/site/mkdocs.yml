# The manual's site. `make docs` builds it. The navigation comes from docs/README.md, through hooks.py.
site_name: Dragnet
site_description: Continuous and retroactive YARA scanning for large file collections
docs_dir: ../../docs
site_dir: ../../target/site
use_directory_urls: false
hooks: [hooks.py]

theme:
  name: material
  custom_dir: theme
  font: false # The default fonts would be loaded from Google.
  features:
    - content.code.copy
    - navigation.footer
    - navigation.tabs
    - search.highlight
  palette:
    - {media: "(prefers-color-scheme: light)", scheme: default}
    - {media: "(prefers-color-scheme: dark)", scheme: slate}
extra_css: [manual.css]

markdown_extensions:
  - tables
  - pymdownx.highlight
  - pymdownx.superfences
  - toc:
      permalink: true
      toc_depth: 3

validation:
  omitted_files: warn
  absolute_links: warn
  unrecognized_links: warn
  anchors: warn
