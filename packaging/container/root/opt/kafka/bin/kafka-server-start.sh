#!/bin/bash
# Starts the broker from a properties file. Like Kafka's script, it ignores the KAFKA_* variables that set configs.
#
#     kafka-server-start.sh [-daemon] FILE [--override KEY=VALUE]...
if [ "${1:-}" = -daemon ]; then
  nohup "$0" "${@:2}" </dev/null &
  exit
fi
if [ $# = 0 ] || [[ $1 == -* ]]; then
  echo "USAGE: $0 [-daemon] server.properties [--override property=value]*" >&2
  exit 1
fi
# Confluent's images generate this file from the variables, of which they require the advertised listeners.
if [ "$1" = /etc/kafka/kafka.properties ] && { [ ! -e "$1" ] || [ -n "${KAFKA_ADVERTISED_LISTENERS:-}" ]; }; then
  exec /etc/confluent/docker/launch "${@:2}"
fi
BARNABAS_FILE_ONLY=true exec barnabas server "$@"
