# Model packages are pickles, so the workspace and the model server must be updated together.
version: 2
updates:
  - package-ecosystem: uv
    directories: [/, /packages/serving, /tools/images/mlflow, /tools/site]
    schedule: {interval: weekly}
    cooldown: {default-days: 7}
    groups:
      python:
        patterns: ["*"]
    ignore:
      # a stored model loads only with the versions that trained it
      - dependency-name: scikit-learn
      - dependency-name: pandas
  - package-ecosystem: uv
    directory: /packages/serving-v1
    schedule: {interval: monthly}
    ignore:
      # later releases do not have the Apache licence
      - dependency-name: seldon-core
  - package-ecosystem: github-actions
    directory: /
    schedule: {interval: monthly}
