# Revoked identities of both clusters.
kind: Settings
revoked: ["spiffe://east.lab/ns/shop/sa/cart", "spiffe://west.lab/ns/shop/sa/cart"]
