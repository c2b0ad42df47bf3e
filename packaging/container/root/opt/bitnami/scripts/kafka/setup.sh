#!/bin/bash
# Bitnami's image generates its server.properties in a script at this path. Barnabas derives the configs at startup
# instead. The marker tells it that the file will have only the lines that a start script appends.
config=/opt/bitnami/kafka/config
[ -e $config/server.properties ] || [ ! -w $config ] || touch $config/.generated
