# The documentation site: `make docs`. The navigation is read from docs/index.md, so list a new page there.
site_name: Sluice
site_description: Roll out machine learning models safely, on Kubernetes or on one machine
site_dir: build/site
strict: true
use_directory_urls: false # the pages also open from disk

theme:
  name: material
  font: false # system fonts: the site makes no outside requests
  icon:
    logo: material/waves
  palette:
    - media: "(prefers-color-scheme: light)"
      scheme: default
      primary: teal
      toggle: {icon: material/weather-night, name: Switch to dark mode}
    - media: "(prefers-color-scheme: dark)"
      scheme: slate
      primary: teal
      toggle: {icon: material/weather-sunny, name: Switch to light mode}
  features:
    - content.code.copy
    - navigation.footer
    - navigation.sections
    - navigation.tabs
    - search.highlight

extra_css: [assets/site.css]

plugins:
  - search:
      separator: '[\s\-,:;!?=\[\]()"`]+|\.(?!\d)' # also split at punctuation

hooks:
  - tools/site/navigation.py
  - tools/site/repository_links.py
  - tools/site/github_markdown.py
  - tools/site/local_resources.py

markdown_extensions:
  - tables
  - pymdownx.arithmatex: {generic: true}
  - pymdownx.highlight
  - pymdownx.superfences
  - toc:
      permalink: true
      toc_depth: 3
      # the same anchors as on GitHub
      slugify: !!python/object/apply:pymdownx.slugs.slugify {kwds: {case: lower}}

validation:
  omitted_files: warn
  absolute_links: warn
  unrecognized_links: warn
  anchors: warn

not_in_nav: /repository/
