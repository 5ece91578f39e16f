# One node in place of Redis, MinIO, LocalStack and Kafka: docs/howto/compose.md.
# The three credentials come from the file .env beside this one, or from your shell.
services:
  anel:
    image: ${ANEL_IMAGE:-anel}
    build:
      context: ..
      dockerfile: deploy/Containerfile
    restart: unless-stopped
    stop_grace_period: 120s # Writing out memory can take longer than the default of 10 seconds.
    logging: # By default, Docker's log grows without bound.
      driver: json-file
      options: {max-size: 10m, max-file: "3"}
    environment:
      # The name of this service: Kafka's clients find it again when the container gets another address.
      ANEL_ADVERTISE_KAFKA: anel:9092
      ANEL_PASSWORD: ${ANEL_PASSWORD:?set it in .env}
      ANEL_ACCESS_KEY_ID: ${ANEL_ACCESS_KEY_ID:?set it in .env}
      ANEL_SECRET_ACCESS_KEY: ${ANEL_SECRET_ACCESS_KEY:?set it in .env}
      ANEL_CONSOLE_ALLOW_WRITES: ${ANEL_CONSOLE_ALLOW_WRITES:-false} # With true, the console can edit data.
      # These are created if they are absent. Commas separate several names.
      ANEL_DECLARE_ENABLED: ${ANEL_DECLARE_ENABLED:-true} # A restore turns it off.
      ANEL_DECLARE_BUCKETS: uploads # Or with options: uploads:public:versioning:expire_days=90
      ANEL_DECLARE_QUEUES: jobs
      ANEL_DECLARE_SNS_TOPICS: alerts
      ANEL_DECLARE_KAFKA_TOPICS: events
      ANEL_DECLARE_DYNAMODB_TABLES: orders:id
      ANEL_DECLARE_CQL: >-
        CREATE KEYSPACE shop WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1};
        CREATE TABLE shop.notes (id int PRIMARY KEY, note text)
    # Other services use anel:6379, anel:9042, anel:9092, anel:4566 and anel:8500. The host gets the same
    # numbers. Three protocols send their clients on to an address, so they have a second port for the host.
    ports:
      - 127.0.0.1:6379:16379 # Redis
      - 127.0.0.1:9042:19042 # CQL
      - 127.0.0.1:9092:19092 # Kafka
      - 127.0.0.1:4566:4566 # S3, DynamoDB, SQS and SNS
      - 127.0.0.1:8500:8500 # The console
    volumes:
      - anel:/var/lib/anel
    healthcheck: # Every 2 seconds until the node is ready, and then every 15.
      test: if [ -e /dev/shm/anel-ready ]; then sleep 13; fi; anel ready && (touch /dev/shm/anel-ready || true)
      interval: 2s
      start_period: 100s

volumes:
  anel:
