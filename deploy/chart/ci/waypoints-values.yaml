# An agent with waypoints, and without ingress gateways.
cluster: east
clusterset: lab
servers: ["fed.example:7400"]
ambient: {waypoints: true}
