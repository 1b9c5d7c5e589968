"""What runs in the pods: servers, and the clients that call them."""

HTTP, NGINX, WEBSOCKET, UNDECLARED, HTTPS = 8080, 8081, 8082, 8083, 8443
GRPC, GRPC_GO, GRPC_AS_HTTP = 9090, 9091, 9092
TCP, GREETING, POSTGRES, REDIS = 9000, 7000, 5432, 6379
UDP = 5300
# No server listens here.
CLOSED = 9001

# The names of the ports in the Service, which declare their protocols.
PORTS = {
    HTTP: "http",
    NGINX: "http-nginx",
    WEBSOCKET: "http-websocket",
    UNDECLARED: "any",
    HTTPS: "tls",
    GRPC: "grpc",
    GRPC_GO: "grpc-go",
    GRPC_AS_HTTP: "http-grpc",
    TCP: "tcp",
    GREETING: "greeting",
    POSTGRES: "database",
    REDIS: "tcp-redis",
}

# Longer than any timer that detects a dead peer, and than connection tracking keeps a half-closed connection.
QUIET_SECONDS = 130
PAUSE_SECONDS = 25
# More than all buffers on a path hold.
BULK_BYTES = 20_000_000
CERTIFICATE, KEY = "/var/lib/postgresql/tls.crt", "/var/lib/postgresql/tls.key"
