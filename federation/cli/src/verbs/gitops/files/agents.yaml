# Values of the release isthmus in all clusters: the agents and east-west gateways.
servers:
# @SERVERS@

# For a shared root CA from cert-manager:
# agent:
#   ca:
#     issuerRef: {kind: ClusterIssuer, name: company}
