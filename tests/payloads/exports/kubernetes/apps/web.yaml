# Exported from Marathon's app /web.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: web
  labels:
    app.kubernetes.io/name: web
  annotations:
    marathon.mesosphere.io/id: /web
    HAPROXY_0_ENABLED: "true"
    HAPROXY_0_VHOST: admin.example.org
    HAPROXY_GROUP: internal
spec:
  replicas: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: web
  strategy:
    type: RollingUpdate
    rollingUpdate:
      maxUnavailable: 0
      maxSurge: 1
  template:
    metadata:
      labels:
        app.kubernetes.io/name: web
    spec:
      enableServiceLinks: false
      automountServiceAccountToken: false
      containers:
        - name: web
          image: web:1
          imagePullPolicy: IfNotPresent
          command:
            - /bin/sh
            - -c
            - "rails s -e $(SECRET_CMD_1) --password $(SECRET_CMD_2) --consul $HOST:8500 --db db.marathon.mesos"
          ports:
            - containerPort: 3000
              protocol: TCP
          env:
            - name: HOST
              valueFrom:
                fieldRef:
                  fieldPath: status.podIP
            - name: MESOS_TASK_ID
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: MESOS_SANDBOX
              value: /mnt/mesos/sandbox
            - name: MARATHON_APP_ID
              value: /web
            - name: MARATHON_APP_VERSION
              value: "1970-01-01T00:00:00.000Z"
            - name: MARATHON_APP_DOCKER_IMAGE
              value: web:1
            - name: MARATHON_APP_RESOURCE_CPUS
              value: "1.0"
            - name: MARATHON_APP_RESOURCE_MEM
              value: "128.0"
            - name: MARATHON_APP_RESOURCE_DISK
              value: "0.0"
            - name: MARATHON_APP_RESOURCE_GPUS
              value: "0"
            - name: MARATHON_APP_LABELS
              value: HAPROXY_0_ENABLED HAPROXY_0_VHOST HAPROXY_GROUP
            - name: MARATHON_APP_LABEL_HAPROXY_0_ENABLED
              value: "true"
            - name: MARATHON_APP_LABEL_HAPROXY_0_VHOST
              value: admin.example.org
            - name: MARATHON_APP_LABEL_HAPROXY_GROUP
              value: internal
            - name: PORT
              value: "3000"
            - name: PORTS
              value: "3000"
            - name: PORT0
              value: "3000"
            - name: PORT_3000
              value: "3000"
            - name: LICENCE
              valueFrom:
                secretKeyRef:
                  name: web
                  key: LICENCE
            - name: PASSENGER_APP_ENV
              valueFrom:
                secretKeyRef:
                  name: web
                  key: PASSENGER_APP_ENV
            - name: TOKEN_TTL
              value: "3600"
            - name: SECRET_CMD_1
              valueFrom:
                secretKeyRef:
                  name: web
                  key: SECRET_CMD_1
            - name: SECRET_CMD_2
              valueFrom:
                secretKeyRef:
                  name: web
                  key: SECRET_CMD_2
          resources:
            requests:
              cpu: 1000m
              memory: 128Mi
            limits:
              memory: 128Mi
          volumeMounts:
            - name: sandbox
              mountPath: /mnt/mesos/sandbox
      volumes:
        - name: sandbox
          emptyDir: {}
---
apiVersion: v1
kind: Service
metadata:
  name: web
  labels:
    app.kubernetes.io/name: web
spec:
  selector:
    app.kubernetes.io/name: web
  ports:
    - name: tcp-3000
      port: 3000
      targetPort: 3000
      protocol: TCP
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: web
  labels:
    app.kubernetes.io/name: web
spec:
  rules:
    - host: admin.example.org
      http:
        paths:
          - path: /
            pathType: Prefix
            backend:
              service:
                name: web
                port:
                  number: 3000
