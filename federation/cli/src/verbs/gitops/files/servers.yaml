# Values of the release isthmus-server in all clusters. The author of this file is an administrator of the clusterset.
agent:
  enabled: false
gateway:
  enabled: false
server:
  # The ports are node ports. With server.service.type=LoadBalancer, use 7400 and 7401, also in agents.yaml.
  members:
# @MEMBERS@
  declared:
    # Raise it with each change.
    generation: 1
    # An entry can also have namespaces, region, trustDomain, logins, hosts, replace, removed and force.
    clusters:
# @CLUSTERS@
