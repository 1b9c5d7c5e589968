# The preferences that the documentation of kubectl suggests. The tests run the CLI with them.
apiVersion: kubectl.config.k8s.io/v1beta1
kind: Preference
defaults:
  - command: apply
    options: [{name: server-side, default: "true"}]
  - command: delete
    options: [{name: interactive, default: "true"}]
