# One PostgreSQL server for each cluster: see docs/tasks/databases.md. The pod with the label role=primary creates the database, and the
# others copy it. It keeps its data only as long as the pod exists.
apiVersion: v1
kind: Service
metadata: {name: pg}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: pg}
  ports: [{name: tcp-postgres, port: 5432}]
---
apiVersion: multicluster.x-k8s.io/v1beta1
kind: ServiceExport
metadata: {name: pg}
---
apiVersion: v1
kind: Service
metadata: {name: pg-primary}
spec:
  selector: {app: pg, role: primary}
  ports: [{name: tcp-postgres, port: 5432}]
---
apiVersion: multicluster.x-k8s.io/v1beta1
kind: ServiceExport
metadata: {name: pg-primary}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: pg}
spec:
  serviceName: pg
  selector:
    matchLabels: {app: pg}
  template:
    metadata:
      labels: {app: pg}
    spec:
      terminationGracePeriodSeconds: 5
      securityContext: {runAsUser: 999}
      containers:
        - name: postgres
          image: postgres:15
          command: [sh, -ec]
          args:
            - |
              PATH=$PATH:/usr/lib/postgresql/15/bin
              until [ -e "$PGDATA/PG_VERSION" ]; do
                if [ "$(cat /pod/role)" = primary ]; then
                  echo "$PGPASSWORD" | initdb --auth-local=trust --auth-host=scram-sha-256 --pwfile=/dev/stdin
                  echo 'host all,replication all all scram-sha-256' >>"$PGDATA/pg_hba.conf"
                elif pg_basebackup --host="$PRIMARY" --checkpoint=fast --pgdata="$PGDATA"; then
                  touch "$PGDATA/standby.signal"
                else
                  sleep 2
                fi
              done
              exec postgres -c listen_addresses='*' -c wal_keep_size=256MB -c primary_conninfo="host=$PRIMARY"
          env:
            - {name: NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            - {name: PRIMARY, value: pg-primary.$(NAMESPACE).svc.clusterset.local}
            - {name: PGDATA, value: /data/postgres}
            - {name: PGPASSWORD, value: example}
            - {name: PGCONNECT_TIMEOUT, value: "10"}
          readinessProbe:
            exec: {command: [pg_isready]}
            periodSeconds: 3
            timeoutSeconds: 5
          resources:
            requests: {cpu: 20m}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: pod, mountPath: /pod}
      volumes:
        - {name: data, emptyDir: {}}
        - name: pod
          downwardAPI:
            items: [{path: role, fieldRef: {fieldPath: "metadata.labels['role']"}}]
