# Exported from Marathon's app /web.
services:
  web:
    image: web:1
    entrypoint:
      - /bin/sh
      - -c
      - "rails s -e ${WEB__SECRET_CMD_1} --password ${WEB__SECRET_CMD_2} --consul $$HOST:8500 --db db.marathon.mesos"
    environment:
      HOST: web
      MESOS_TASK_ID: web
      MESOS_SANDBOX: /mnt/mesos/sandbox
      MARATHON_APP_ID: /web
      MARATHON_APP_VERSION: "1970-01-01T00:00:00.000Z"
      MARATHON_APP_DOCKER_IMAGE: web:1
      MARATHON_APP_RESOURCE_CPUS: "1.0"
      MARATHON_APP_RESOURCE_MEM: "128.0"
      MARATHON_APP_RESOURCE_DISK: "0.0"
      MARATHON_APP_RESOURCE_GPUS: "0"
      MARATHON_APP_LABELS: HAPROXY_0_ENABLED HAPROXY_0_VHOST HAPROXY_GROUP
      MARATHON_APP_LABEL_HAPROXY_0_ENABLED: "true"
      MARATHON_APP_LABEL_HAPROXY_0_VHOST: admin.example.org
      MARATHON_APP_LABEL_HAPROXY_GROUP: internal
      PORT: "3000"
      PORTS: "3000"
      PORT0: "3000"
      PORT_3000: "3000"
      LICENCE: "${WEB__LICENCE}"
      PASSENGER_APP_ENV: "${WEB__PASSENGER_APP_ENV}"
      TOKEN_TTL: "3600"
    cpu_shares: 1024
    mem_limit: 128m
    volumes:
      - type: volume
        target: /mnt/mesos/sandbox
    secrets:
      - web__secret_cmd_1
      - web__secret_cmd_2
      - web__licence
      - web__passenger_app_env
    ports:
      - "3000/tcp"
    restart: unless-stopped
    deploy:
      replicas: 1
    labels:
      marathon.id: /web
      HAPROXY_0_ENABLED: "true"
      HAPROXY_0_VHOST: admin.example.org
      HAPROXY_GROUP: internal
secrets:
  web__secret_cmd_1:
    environment: WEB__SECRET_CMD_1
  web__secret_cmd_2:
    environment: WEB__SECRET_CMD_2
  web__licence:
    environment: WEB__LICENCE
  web__passenger_app_env:
    environment: WEB__PASSENGER_APP_ENV
