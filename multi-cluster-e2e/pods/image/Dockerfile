# Servers and clients of other projects, with their default settings.
ARG BASE
FROM $BASE
# Each lab copies this image into each node. No test needs the JIT compiler of PostgreSQL, which is a quarter of the files.
RUN apt-get update -q && DEBIAN_FRONTEND=noninteractive apt-get install -y -q --no-install-recommends \
        curl etcd-client etcd-server nginx-light openssl postgresql procps redis-server \
        python3 python3-grpcio python3-psycopg2 python3-redis python3-websockets unbound \
    && apt-get clean \
    && rm -rf /var/lib/apt/lists/* /var/lib/postgresql/* /usr/lib/*/libLLVM* /usr/lib/*/libz3* \
        /usr/lib/postgresql/15/lib/bitcode /usr/lib/postgresql/15/lib/llvmjit*
USER postgres
RUN /usr/lib/postgresql/15/bin/initdb --auth trust /var/lib/postgresql/data \
    && echo 'host all all all trust' >>/var/lib/postgresql/data/pg_hba.conf \
    && openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=server -days 3650 \
        -keyout /var/lib/postgresql/tls.key -out /var/lib/postgresql/tls.crt
COPY grpc-go /usr/local/bin/
