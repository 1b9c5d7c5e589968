"""Tests of resources that were written for Istio. `deploy/kind/istio.sh` runs them."""
