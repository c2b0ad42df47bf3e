#!/bin/bash
# Bitnami's image runs its command through a script at this path.
exec "$@"
