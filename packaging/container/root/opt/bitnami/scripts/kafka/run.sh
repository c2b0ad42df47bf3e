#!/bin/bash
# Bitnami's image starts the broker with a script at this path.
exec barnabas server "$@"
