apps:
  /web:
    plain: [env.TOKEN_TTL, labels.HAPROXY_0_ENABLED]
    secret: [env.LICENCE]
    accept: [cmd, volumes, env.PASSENGER_APP_ENV, labels.HAPROXY_GROUP, labels.HAPROXY_0_ENABLED]
