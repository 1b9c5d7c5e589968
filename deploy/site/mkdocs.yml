# `make site` builds the manual in target/site. hooks.py takes the navigation from docs/README.md.
site_name: Isthmus
docs_dir: ../../docs
site_dir: ../../target/site
strict: true
hooks: [hooks.py]
theme:
  name: material
  font: false
  features: [content.code.copy, search.highlight]
plugins:
  # Punctuation also ends a word, so that `acmeZone` finds `globalDns.acmeZone`. Versions and addresses stay whole.
  - search: {separator: '[\s\-,:;=/()\[\]{}"]+|\.(?!\d)'}
validation:
  anchors: warn
  nav: {omitted_files: ignore}
markdown_extensions:
  - mdx_truly_sane_lists
  - pymdownx.superfences
  - pymdownx.highlight
  - toc: {permalink: true}
