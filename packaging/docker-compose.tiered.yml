# Adds tiered storage to the cluster of docker-compose.yml. To start it:
#
#     docker compose -f docker-compose.yml -f packaging/docker-compose.tiered.yml up
#
# By default, the bucket is a directory on a volume that all three nodes share. To use an S3 bucket instead, set
# TIER_URL=s3://BUCKET/PREFIX and the AWS_* variables below in your shell. See docs/operate/tiered-storage.md.
# Each node is in its own rack, so you can also follow docs/operate/zones.md.
x-tiered: &tiered
  environment: &environment
    BARNABAS_TIER_URL: ${TIER_URL:-file:///var/lib/barnabas-bucket}
    KAFKA_REPLICA_SELECTOR_CLASS: org.apache.kafka.common.replica.RackAwareReplicaSelector
    # A variable without a value is passed on only if your shell sets it.
    AWS_ACCESS_KEY_ID:
    AWS_SECRET_ACCESS_KEY:
    AWS_SESSION_TOKEN:
    AWS_REGION:
    AWS_ENDPOINT_URL:
  volumes: ["bucket:/var/lib/barnabas-bucket"]

services:
  barnabas-1:
    <<: *tiered
    environment: {<<: *environment, KAFKA_BROKER_RACK: zone-1}
  barnabas-2:
    <<: *tiered
    environment: {<<: *environment, KAFKA_BROKER_RACK: zone-2}
  barnabas-3:
    <<: *tiered
    environment: {<<: *environment, KAFKA_BROKER_RACK: zone-3}

volumes:
  bucket:
