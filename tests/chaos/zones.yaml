# Laid over compose.yaml: six nodes in three zones found the cluster.

x-environment: &environment
  FANFARE_SEEDS: 172.30.0.11:7070,172.30.0.12:7070,172.30.0.13:7070,172.30.0.14:7070,172.30.0.15:7070,172.30.0.16:7070

services:
  n1:
    environment: {<<: *environment, FANFARE_ZONE: a}
  n2:
    environment: {<<: *environment, FANFARE_ZONE: a}
  n3:
    environment: {<<: *environment, FANFARE_ZONE: b}
  n4:
    environment: {<<: *environment, FANFARE_ZONE: b}
  n5:
    environment: {<<: *environment, FANFARE_ZONE: c}
  n6:
    environment: {<<: *environment, FANFARE_ZONE: c}
