# After you edit this file, run tests/javascript/run fix, which generates the types of the web console from it.
openapi: "3.1.0"
info:
  title: Barnabas HTTP API
  version: "1"
  license: {name: Apache-2.0, identifier: Apache-2.0}
  description: >-
    Monitors and manages a Barnabas cluster. The page [HTTP API](http-api.md) explains authentication and the conventions. A
    response may gain fields in a later release, but a request body must have only the fields that are listed here.

servers: [{url: http://localhost:9644}]

security: [{session: []}, {certificate: []}, {}]

tags:
  - name: Monitoring
    description: Every node serves these routes. If `barnabas.http.metrics.listeners` is set, no other address serves `/metrics`.
  - {name: Sessions}
  - {name: Cluster}
  - {name: Topics}
  - {name: Configs}
  - name: Records
    description: These routes are for inspection and occasional records. Use a Kafka client for an application's traffic.
  - {name: Scheduled delivery}
  - {name: Schemas, description: These routes only read. The schema registry has its own API at `barnabas.registry.listeners`.}
  - {name: Groups, description: "The group ID is not in the path, because not every ID is a valid path segment."}
  - {name: Transactions}
  - name: Reassignments
    description: >-
      A reassignment or a drain takes two requests. The first returns a plan and changes nothing. To start the plan, repeat the
      request with its `totals` in the field `confirmed`.
  - {name: Security}
  - {name: Fault rules, description: Only `barnabas dev` has fault rules. `barnabas server` responds with status 404.}
  - {name: Web console}

paths:
  /healthz:
    get:
      operationId: checkLiveness
      tags: [Monitoring]
      summary: Check that the node is running
      description: "Permission: none."
      security: []
      responses:
        "200":
          description: The node runs, although it may still wait for other nodes.
          content: {text/plain: {schema: {type: string}}}

  /readyz:
    get:
      operationId: checkReadiness
      tags: [Monitoring]
      summary: Check that the node is ready
      description: "Permission: none."
      security: []
      responses:
        "200": {description: The node is ready., content: {text/plain: {schema: {type: string}}}}
        "503": {description: The reason why the node is not ready., content: {text/plain: {schema: {type: string}}}}

  /metrics:
    get:
      operationId: getMetrics
      tags: [Monitoring]
      summary: Get the metrics of this node
      description: "Permission: Describe on the cluster, if the node has authentication or ACLs."
      security: [{basic: []}, {bearer: []}, {certificate: []}, {}]
      responses:
        "200": {description: The metrics in the Prometheus text format., content: {text/plain: {schema: {type: string}}}}
        default:
          description: >-
            The credentials are missing or wrong (401), the request is denied (403), another address serves the metrics (404), or
            the node is overloaded (429) or still loading (503).
          content: {text/plain: {schema: {type: string}}}

  /api/login:
    post:
      operationId: logIn
      tags: [Sessions]
      summary: Start a session
      description: >-
        Sets the session cookie, which is valid on every broker. A session ends after 12 hours without a request, when its token
        expires, when its password changes, or when the node that started it stops. A node keeps up to 200 sessions, so reuse the
        cookie. Permission: none.
      security: []
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [password]
              properties:
                user: {type: string, description: Omit it if the password is an OAuth access token.}
                password: {type: string}
      responses:
        "200": {$ref: "#/components/responses/Done"}
        "400": {$ref: "#/components/responses/Error", description: The node has no authentication.}
        "401": {$ref: "#/components/responses/Error", description: The credentials are wrong.}
        default: {$ref: "#/components/responses/Error"}

  /api/session:
    get:
      operationId: getSession
      tags: [Sessions]
      summary: Describe the node and the session
      description: "Permission: none."
      security: []
      responses:
        "200": {description: OK, content: {application/json: {schema: {$ref: "#/components/schemas/Session"}}}}
        default: {$ref: "#/components/responses/Error"}

  /api/logout:
    post:
      operationId: logOut
      tags: [Sessions]
      summary: End the session
      description: "Other nodes may accept the session for one more second. Permission: none."
      security: []
      responses:
        "200": {$ref: "#/components/responses/Done"}
        default: {$ref: "#/components/responses/Error"}

  /oidc/login:
    get:
      operationId: startSingleSignOn
      tags: [Sessions]
      summary: Start single sign-on
      description: "Permission: none."
      security: []
      responses:
        "303": {description: A redirect to the identity provider.}
        default: {description: The reason why the login failed., content: {text/html: {schema: {type: string}}}}
        "404": {$ref: "#/components/responses/Error", description: Single sign-on is not enabled.}

  /oidc/callback:
    get:
      operationId: finishSingleSignOn
      tags: [Sessions]
      summary: Complete single sign-on and start a session
      description: "The identity provider redirects the browser here. Permission: none."
      security: []
      parameters:
        - {name: state, in: query, schema: {type: string}}
        - {name: code, in: query, schema: {type: string}}
        - {name: error, in: query, schema: {type: string}}
        - {name: error_description, in: query, schema: {type: string}}
      responses:
        "303": {description: A redirect to the web console.}
        default: {description: The reason why the login failed., content: {text/html: {schema: {type: string}}}}
        "404": {$ref: "#/components/responses/Error", description: Single sign-on is not enabled.}

  /api/permissions:
    get:
      operationId: listPermissions
      tags: [Sessions]
      summary: List the operations with which the user may change a resource
      description: "Permission: none."
      parameters:
        - {name: resource, in: query, required: true, schema: {type: string, enum: [cluster, topic, group]}}
        - name: name
          in: query
          schema: {type: string}
          description: A topic without a name yields `Create` if the user may create any topic.
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [operations]
                properties:
                  operations: {type: array, items: {$ref: "#/components/schemas/Operation"}}
        default: {$ref: "#/components/responses/Error"}

  /api/overview:
    get:
      operationId: getOverview
      tags: [Cluster]
      summary: Get the health of the cluster
      description: >-
        Permission: none, but the disks, limits, mirrors, offline controllers and traffic need Describe on the cluster.
      responses:
        "200": {description: OK, content: {application/json: {schema: {$ref: "#/components/schemas/Overview"}}}}
        default: {$ref: "#/components/responses/Error"}

  /api/cluster:
    get:
      operationId: getCluster
      tags: [Cluster]
      summary: Describe the brokers and the controller quorum
      description: "Permission: none, but the disks, quorum, drains and reassignments need Describe on the cluster."
      responses:
        "200": {description: OK, content: {application/json: {schema: {$ref: "#/components/schemas/Cluster"}}}}
        default: {$ref: "#/components/responses/Error"}

  /api/load:
    get:
      operationId: getLoad
      tags: [Cluster]
      summary: Get the load of the last hour
      description: >-
        Permission: the history needs Describe on the cluster, on the selected topic, or on the selected group and all its topics.
      parameters:
        - {name: broker, in: query, schema: {type: integer}}
        - {name: topic, in: query, schema: {type: string}, description: Selects the traffic of a topic.}
        - {name: group, in: query, schema: {type: string}, description: Selects the lag of a group. It excludes `topic`.}
      responses:
        "200": {description: OK, content: {application/json: {schema: {$ref: "#/components/schemas/Load"}}}}
        default: {$ref: "#/components/responses/Error"}

  /api/clients:
    get:
      operationId: listClients
      tags: [Cluster]
      summary: List the 500 clients with the most traffic
      description: "Permission: Describe on the cluster."
      parameters: [{name: by_principal, in: query, schema: {type: boolean}, description: Sums the clients of each principal.}]
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [clients, missing_brokers]
                properties:
                  clients: {type: array, items: {$ref: "#/components/schemas/Client"}}
                  missing_brokers:
                    type: array
                    items:
                      type: object
                      required: [broker, error]
                      properties:
                        broker: {type: integer}
                        error: {type: string}
        default: {$ref: "#/components/responses/Error"}

  /api/doctor:
    get:
      operationId: runDoctor
      tags: [Cluster]
      summary: Run the cluster checks of `barnabas doctor`
      description: "This can take 20 s. Permission: none, but most checks need Describe on the cluster."
      responses:
        "200": {description: OK, content: {application/json: {schema: {$ref: "#/components/schemas/Report"}}}}
        default: {$ref: "#/components/responses/Error"}

  /api/tiered-storage:
    get:
      operationId: getTieredStorage
      tags: [Cluster]
      summary: Get the state of tiered storage
      description: "Permission: Describe on the cluster."
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [status]
                properties:
                  status:
                    oneOf: [{$ref: "#/components/schemas/TierStatus"}, {type: "null"}]
                    description: Null if no reachable broker has `barnabas.tier.url`.
        default: {$ref: "#/components/responses/Error"}

  /api/mirrors:
    get:
      operationId: listMirrors
      tags: [Cluster]
      summary: List the mirrors with their progress
      description: "Permission: Describe on the cluster."
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [mirrors]
                properties:
                  mirrors: {type: array, items: {$ref: "#/components/schemas/Mirror"}}
        default: {$ref: "#/components/responses/Error"}

  /api/search:
    get:
      operationId: search
      tags: [Cluster]
      summary: Find up to eight topics and eight groups by name
      description: "Permission: none, but the list has only the topics and groups that the user may describe."
      parameters: [{name: text, in: query, schema: {type: string}, description: "A part of the name, in any case."}]
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [topics, groups]
                properties:
                  topics: {type: array, items: {type: string}}
                  groups: {type: array, items: {type: string}}
        default: {$ref: "#/components/responses/Error"}

  /api/topics:
    get:
      operationId: listTopics
      tags: [Topics]
      summary: List the topics, 100 per page
      description: "Permission: none, but the list has only the topics that the user may describe."
      parameters:
        - {$ref: "#/components/parameters/list_search"}
        - {$ref: "#/components/parameters/list_from"}
        - {name: internal, in: query, schema: {type: boolean}, description: Includes the internal topics.}
        - {name: unhealthy, in: query, schema: {type: boolean}, description: Omits the healthy topics.}
        - name: details
          in: query
          schema: {type: boolean}
          description: Fills in `size_bytes`, `records`, `cleanup_policy` and `rate`, which needs a request to every broker.
        - name: sort
          in: query
          schema: {type: string}
          description: >-
            `name` (the default), `partitions`, `replication_factor`, `health` or one of the four details. The prefix `-` reverses
            the order.
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                allOf:
                  - {$ref: "#/components/schemas/Counts"}
                  - type: object
                    required: [topics, details]
                    properties:
                      topics: {type: array, items: {$ref: "#/components/schemas/Topic"}}
                      details: {type: boolean}
        default: {$ref: "#/components/responses/Error"}
    post:
      operationId: createTopic
      tags: [Topics]
      summary: Create a topic
      description: "Permission: Create on the topic or the cluster."
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [name]
              properties:
                name: {type: string}
                partitions: {type: integer}
                replication_factor: {type: integer}
                configs: {type: object, additionalProperties: {type: string}}
            example: {name: orders, partitions: 3, configs: {retention.ms: "3 days"}}
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [name, partitions, replication_factor]
                properties:
                  name: {type: string}
                  partitions: {type: [integer, "null"]}
                  replication_factor: {type: [integer, "null"]}
        default: {$ref: "#/components/responses/Error"}

  /api/topics/{topic}:
    get:
      operationId: describeTopic
      tags: [Topics]
      summary: Get the config overrides and partitions of a topic
      description: "Permission: Describe on the topic."
      parameters: [{$ref: "#/components/parameters/topic"}]
      responses:
        "200": {description: OK, content: {application/json: {schema: {$ref: "#/components/schemas/TopicDescription"}}}}
        default: {$ref: "#/components/responses/Error"}

  /api/topics/{topic}/summary:
    get:
      operationId: getTopicSummary
      tags: [Topics]
      summary: Get the health, size and traffic of a topic
      description: "Permission: Describe on the topic."
      parameters: [{$ref: "#/components/parameters/topic"}]
      responses:
        "200": {description: OK, content: {application/json: {schema: {$ref: "#/components/schemas/DetailedTopic"}}}}
        default: {$ref: "#/components/responses/Error"}

  /api/topics/{topic}/partitions:
    get:
      operationId: listPartitions
      tags: [Topics]
      summary: List the partitions of a topic
      description: "Permission: Describe on the topic."
      parameters: [{$ref: "#/components/parameters/topic"}]
      responses:
        "200":
          description: OK
          content: {application/json: {schema: {type: array, items: {$ref: "#/components/schemas/Partition"}}}}
        default: {$ref: "#/components/responses/Error"}
    post:
      operationId: addPartitions
      tags: [Topics]
      summary: Add partitions to a topic
      description: "Permission: Alter on the topic."
      parameters: [{$ref: "#/components/parameters/topic"}]
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [count]
              properties:
                count: {type: integer, description: The new total.}
                dry_run: {type: boolean}
      responses:
        "200": {$ref: "#/components/responses/Done"}
        default: {$ref: "#/components/responses/Error"}

  /api/topics/{topic}/producers:
    get:
      operationId: listProducers
      tags: [Topics]
      summary: List the clients that have written to a topic
      description: "Permission: Describe on the topic and the cluster, or else `producers` is null."
      parameters: [{$ref: "#/components/parameters/topic"}]
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [producers, failed_brokers]
                properties:
                  producers: {type: [array, "null"], items: {$ref: "#/components/schemas/Producer"}}
                  failed_brokers: {type: array, items: {type: integer}}
        default: {$ref: "#/components/responses/Error"}

  /api/topics/{topic}/consumers:
    get:
      operationId: listConsumers
      tags: [Topics]
      summary: List the groups that consume a topic
      description: >-
        The list may be incomplete if `unchecked` is not 0 or `failed_brokers` is not empty. Permission: Describe on the topic,
        and on each listed group.
      parameters: [{$ref: "#/components/parameters/topic"}]
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [groups, unchecked, failed_brokers]
                properties:
                  groups: {type: array, items: {$ref: "#/components/schemas/Consumer"}}
                  unchecked: {type: integer}
                  failed_brokers: {type: array, items: {type: integer}}
        default: {$ref: "#/components/responses/Error"}

  /api/topics/{topic}/delete:
    post:
      operationId: deleteTopic
      tags: [Topics]
      summary: Delete a topic and its records
      description: "Permission: Delete on the topic."
      parameters: [{$ref: "#/components/parameters/topic"}]
      requestBody: {required: true, content: {application/json: {schema: {type: "null"}}}}
      responses:
        "200": {$ref: "#/components/responses/Done"}
        "400": {$ref: "#/components/responses/Error", description: "The topic is internal, protected or `_schemas`."}
        default: {$ref: "#/components/responses/Error"}

  /api/topics/{topic}/configs:
    get:
      operationId: listTopicConfigs
      tags: [Configs]
      summary: List all configs of a topic
      description: "Permission: DescribeConfigs on the topic."
      parameters: [{$ref: "#/components/parameters/topic"}]
      responses:
        "200":
          description: OK
          content: {application/json: {schema: {type: array, items: {$ref: "#/components/schemas/Config"}}}}
        default: {$ref: "#/components/responses/Error"}
    post:
      operationId: alterTopicConfigs
      tags: [Configs]
      summary: Change some configs of a topic, and keep the others
      description: "Permission: AlterConfigs on the topic."
      parameters: [{$ref: "#/components/parameters/topic"}]
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/ConfigChanges"}}}}
      responses:
        "200": {$ref: "#/components/responses/Done"}
        default: {$ref: "#/components/responses/Error"}

  /api/topics/{topic}/configs/check:
    post:
      operationId: checkTopicConfigs
      tags: [Configs]
      summary: Validate a change of topic configs without applying it
      description: "Permission: AlterConfigs on the topic."
      parameters: [{$ref: "#/components/parameters/topic"}]
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/ConfigChanges"}}}}
      responses:
        "200":
          description: A warning for each change that can lose records.
          content: {application/json: {schema: {type: array, items: {type: string}}}}
        default: {$ref: "#/components/responses/Error"}

  /api/brokers/{broker}/configs:
    get:
      operationId: listBrokerConfigs
      tags: [Configs]
      summary: List all configs of a broker
      description: "Permission: DescribeConfigs on the cluster."
      parameters: [{$ref: "#/components/parameters/broker"}]
      responses:
        "200":
          description: OK
          content: {application/json: {schema: {type: array, items: {$ref: "#/components/schemas/Config"}}}}
        default: {$ref: "#/components/responses/Error"}
    post:
      operationId: alterBrokerConfigs
      tags: [Configs]
      summary: Change some configs of a broker, and keep the others
      description: "Permission: AlterConfigs on the cluster."
      parameters: [{$ref: "#/components/parameters/broker"}]
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/ConfigChanges"}}}}
      responses:
        "200": {$ref: "#/components/responses/Done"}
        default: {$ref: "#/components/responses/Error"}

  /api/brokers/{broker}/configs/check:
    post:
      operationId: checkBrokerConfigs
      tags: [Configs]
      summary: Validate a change of broker configs without applying it
      description: "Permission: AlterConfigs on the cluster."
      parameters: [{$ref: "#/components/parameters/broker"}]
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/ConfigChanges"}}}}
      responses:
        "200":
          description: A warning for each change that can lose records.
          content: {application/json: {schema: {type: array, items: {type: string}}}}
        default: {$ref: "#/components/responses/Error"}

  /api/topics/{topic}/records:
    get:
      operationId: readRecords
      tags: [Records]
      summary: Read a page of records without joining a group
      description: >-
        A page can be short or empty, so continue until `last` is true. Repeat the filters for every page. Permission: Read on the
        topic.
      parameters:
        - {$ref: "#/components/parameters/topic"}
        - {$ref: "#/components/parameters/records_from"}
        - {$ref: "#/components/parameters/records_partition"}
        - {$ref: "#/components/parameters/records_limit"}
        - {$ref: "#/components/parameters/records_search"}
        - {$ref: "#/components/parameters/records_key"}
        - {$ref: "#/components/parameters/records_header"}
        - {$ref: "#/components/parameters/records_where"}
        - {$ref: "#/components/parameters/records_undecodable"}
        - {$ref: "#/components/parameters/records_header_format"}
        - {$ref: "#/components/parameters/records_key_format"}
        - {$ref: "#/components/parameters/records_value_format"}
        - {$ref: "#/components/parameters/records_uncommitted"}
        - name: forward
          in: query
          schema: {type: string}
          description: The cursor `after` of a response, to read the next page.
        - name: backward
          in: query
          schema: {type: string}
          description: The cursor `before` of a response, to read the previous page.
        - {name: newest, in: query, schema: {type: string}, description: "The cursor `after` of a response, to follow the topic."}
      responses:
        "200": {description: OK, content: {application/json: {schema: {$ref: "#/components/schemas/RecordPage"}}}}
        default: {$ref: "#/components/responses/Error"}
    post:
      operationId: produceRecord
      tags: [Records]
      summary: Produce one record with `acks=all`
      description: >-
        The body has the format of `barnabas consume --json`. A missing topic is created if `auto.create.topics.enable` is true.
        Permission: Write on the topic.
      parameters: [{$ref: "#/components/parameters/topic"}]
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [value]
              properties:
                key: {oneOf: [{$ref: "#/components/schemas/Bytes"}, {type: "null"}]}
                value: {oneOf: [{$ref: "#/components/schemas/Bytes"}, {type: "null"}], description: Null produces a tombstone.}
                headers:
                  type: array
                  items:
                    type: object
                    required: [key, value]
                    properties:
                      key: {$ref: "#/components/schemas/Bytes"}
                      value: {oneOf: [{$ref: "#/components/schemas/Bytes"}, {type: "null"}]}
                partition: {type: integer}
                timestamp: {type: integer}
                encode:
                  type: boolean
                  description: >-
                    Encodes the value, a string of JSON, with the latest schema of `TOPIC-value`, and the key with that of
                    `TOPIC-key` if it exists.
                key_schema: {$ref: "#/components/schemas/SchemaRef", description: Encodes the key with this schema.}
                value_schema: {$ref: "#/components/schemas/SchemaRef", description: Encodes the value with this schema.}
                topic: {type: string, description: Ignored.}
                offset: {type: integer, description: Ignored.}
            example: {key: order-1, value: "12.50", headers: [{key: source, value: web}]}
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [partition, offset]
                properties:
                  partition: {type: integer}
                  offset: {type: [integer, "null"]}
        default: {$ref: "#/components/responses/Error"}

  /api/topics/{topic}/records/page:
    post:
      operationId: readRecordsAtCursor
      tags: [Records]
      summary: Read a page of records with a cursor that is too long for a URL
      description: "This changes nothing, so it works without `barnabas.http.write`. Permission: Read on the topic."
      parameters:
        - {$ref: "#/components/parameters/topic"}
        - {$ref: "#/components/parameters/records_from"}
        - {$ref: "#/components/parameters/records_partition"}
        - {$ref: "#/components/parameters/records_limit"}
        - {$ref: "#/components/parameters/records_search"}
        - {$ref: "#/components/parameters/records_key"}
        - {$ref: "#/components/parameters/records_header"}
        - {$ref: "#/components/parameters/records_where"}
        - {$ref: "#/components/parameters/records_undecodable"}
        - {$ref: "#/components/parameters/records_header_format"}
        - {$ref: "#/components/parameters/records_key_format"}
        - {$ref: "#/components/parameters/records_value_format"}
        - {$ref: "#/components/parameters/records_uncommitted"}
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              properties:
                forward: {type: string, description: "The cursor `after` of a response, to read the next page."}
                backward: {type: string, description: "The cursor `before` of a response, to read the previous page."}
                newest: {type: string, description: "The cursor `after` of a response, to follow the topic."}
      responses:
        "200": {description: OK, content: {application/json: {schema: {$ref: "#/components/schemas/RecordPage"}}}}
        default: {$ref: "#/components/responses/Error"}

  /api/topics/{topic}/records/{partition}/{offset}/{part}:
    get:
      operationId: downloadRecordPart
      tags: [Records]
      summary: Download a complete key or value
      description: "`key.json` and `value.json` decode the data with its schema or format. Permission: Read on the topic."
      parameters:
        - {$ref: "#/components/parameters/topic"}
        - {name: partition, in: path, required: true, schema: {type: integer}}
        - {name: offset, in: path, required: true, schema: {type: integer}}
        - {name: part, in: path, required: true, schema: {type: string, enum: [key, value, key.json, value.json]}}
        - {$ref: "#/components/parameters/records_key_format"}
        - {$ref: "#/components/parameters/records_value_format"}
        - {$ref: "#/components/parameters/records_uncommitted"}
      responses:
        "200": {description: The data. It is empty for a null key or value., content: {application/octet-stream: {}}}
        default: {$ref: "#/components/responses/Error"}

  /api/topics/{topic}/resend:
    post:
      operationId: resendRecords
      tags: [Records]
      summary: Send records again, such as dead letters
      description: >-
        The status is 200 even if records were not sent, so check `unsendable` and `outcome`. Permission: Read on the topic, and
        Write on the targets.
      parameters: [{$ref: "#/components/parameters/topic"}]
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [offsets]
              properties:
                offsets: {type: string, description: "Up to 1,000 records, as in `0:5,0:7-9`."}
                to: {type: string, description: The topic for all records.}
                return_to:
                  type: array
                  items: {type: string}
                  description: Instead of `to`, the topics to which dead letters may return.
                dry_run: {type: boolean, description: "Sends nothing, and needs no target."}
      responses:
        "200": {description: OK, content: {application/json: {schema: {$ref: "#/components/schemas/Resend"}}}}
        default: {$ref: "#/components/responses/Error"}

  /api/topics/{topic}/delete-records:
    get:
      operationId: previewRecordDeletion
      tags: [Records]
      summary: Preview a deletion of the oldest records
      description: "Permission: Describe on the topic."
      parameters:
        - {$ref: "#/components/parameters/topic"}
        - name: before
          in: query
          required: true
          schema: {type: string}
          description: "The first record to keep: an offset, `@` followed by a time, or `end` to keep none."
        - {name: partition, in: query, schema: {type: integer}}
      responses:
        "200":
          description: OK
          content: {application/json: {schema: {type: array, items: {$ref: "#/components/schemas/PlannedDeletion"}}}}
        default: {$ref: "#/components/responses/Error"}
    post:
      operationId: deleteRecords
      tags: [Records]
      summary: Permanently delete the oldest records
      description: "Permission: Delete on the topic."
      parameters: [{$ref: "#/components/parameters/topic"}]
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [offsets]
              properties:
                offsets:
                  type: object
                  additionalProperties: {type: integer}
                  description: The new start offset of each partition.
            example: {offsets: {"0": 1}}
      responses:
        "200": {$ref: "#/components/responses/Done"}
        default: {$ref: "#/components/responses/Error"}

  /api/topics/{topic}/schedule:
    get:
      operationId: getSchedule
      tags: [Scheduled delivery]
      summary: Get the delivery status of a schedule topic
      description: "Permission: Describe on the topic."
      parameters: [{$ref: "#/components/parameters/topic"}]
      responses:
        "200":
          description: The status, or null for an ordinary topic.
          content: {application/json: {schema: {oneOf: [{$ref: "#/components/schemas/Schedule"}, {type: "null"}]}}}
        default: {$ref: "#/components/responses/Error"}

  /api/topics/{topic}/schedule/pending:
    get:
      operationId: listPendingRecords
      tags: [Scheduled delivery]
      summary: List the next 100 pending records by delivery time
      description: "Permission: Read on the topic."
      parameters: [{$ref: "#/components/parameters/topic"}]
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [records, unavailable_partitions]
                properties:
                  records: {type: array, items: {$ref: "#/components/schemas/PendingRecord"}}
                  unavailable_partitions: {type: array, items: {type: integer}}
        default: {$ref: "#/components/responses/Error"}

  /api/subjects:
    get:
      operationId: listSubjects
      tags: [Schemas]
      summary: List the subjects, 100 per page
      description: "Permission: none, but the list has only the subjects that the user may read."
      parameters:
        - {$ref: "#/components/parameters/list_search"}
        - {$ref: "#/components/parameters/list_from"}
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                allOf:
                  - {$ref: "#/components/schemas/Counts"}
                  - type: object
                    required: [subjects, enabled]
                    properties:
                      subjects: {type: array, items: {$ref: "#/components/schemas/Subject"}}
                      enabled: {type: boolean}
        default: {$ref: "#/components/responses/Error"}

  /api/subject:
    get:
      operationId: describeSubject
      tags: [Schemas]
      summary: Get a version of a subject
      description: "Permission: Read or Write on the subject's topic."
      parameters:
        - {name: name, in: query, required: true, schema: {type: string}}
        - {name: version, in: query, schema: {type: integer}, description: The default is the latest.}
      responses:
        "200": {description: OK, content: {application/json: {schema: {$ref: "#/components/schemas/SubjectVersion"}}}}
        "404": {$ref: "#/components/responses/Error", description: "The version does not exist, or the registry is disabled."}
        default: {$ref: "#/components/responses/Error"}

  /api/schema:
    get:
      operationId: describeSchema
      tags: [Schemas]
      summary: Find the subjects of the schema that a record uses
      description: "Permission: Read or Write on a subject's topic, or Describe on `topic` with an external registry."
      parameters:
        - {name: id, in: query, required: true, schema: {type: string}}
        - name: topic
          in: query
          schema: {type: string}
          description: The record's topic. An external registry lists only the subjects of this topic.
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [id, type, versions, built_in]
                properties:
                  id: {type: string}
                  type: {type: string}
                  versions:
                    type: array
                    items:
                      type: object
                      required: [subject, version]
                      properties:
                        subject: {type: string}
                        version: {type: integer}
                    description: Up to ten versions.
                  built_in: {type: boolean, description: False if the schema is from `barnabas.http.registry.url`.}
        default: {$ref: "#/components/responses/Error"}

  /api/groups:
    get:
      operationId: listGroups
      tags: [Groups]
      summary: List the groups with their lag, 50 per page
      description: "Permission: none, but the list has only the groups that the user may describe."
      parameters:
        - {$ref: "#/components/parameters/list_search"}
        - {$ref: "#/components/parameters/list_from"}
        - name: sort
          in: query
          schema: {type: string}
          description: >-
            `group` (the default), `cause`, `members`, `lag` or `time_lag_ms`. The prefix `-` reverses the order. The last three
            inspect every matching group for up to 8 s.
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                allOf:
                  - {$ref: "#/components/schemas/Counts"}
                  - type: object
                    required: [groups, warnings]
                    properties:
                      groups: {type: array, items: {$ref: "#/components/schemas/GroupRow"}}
                      warnings: {type: array, items: {type: string}, description: The reasons why groups may be missing.}
        default: {$ref: "#/components/responses/Error"}

  /api/group:
    get:
      operationId: describeGroup
      tags: [Groups]
      summary: Get the members, lag and config overrides of a group
      description: "Permission: Describe on the group and its topics."
      parameters: [{name: group, in: query, required: true, schema: {type: string}}]
      responses:
        "200": {description: OK, content: {application/json: {schema: {$ref: "#/components/schemas/Group"}}}}
        default: {$ref: "#/components/responses/Error"}

  /api/group/reset-offsets:
    post:
      operationId: resetOffsets
      tags: [Groups]
      summary: Commit new offsets for a group
      description: "Permission: Read on the group and the topics."
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [group, to]
              properties:
                group: {type: string}
                to: {type: string, description: "`start`, `end`, an offset, `+N` or `-N` records, or `@` followed by a time."}
                topic: {type: string, description: The default is all partitions with a committed offset.}
                partitions: {type: array, items: {type: integer}}
                dry_run: {type: boolean}
            example: {group: billing, topic: orders, to: start}
      responses:
        "200":
          description: OK
          content: {application/json: {schema: {type: array, items: {$ref: "#/components/schemas/OffsetChange"}}}}
        "409": {$ref: "#/components/responses/Error", description: The group has active members.}
        default: {$ref: "#/components/responses/Error"}

  /api/group/skip-record:
    post:
      operationId: skipRecord
      tags: [Groups]
      summary: Move a stopped group past a record
      description: "Permission: Read on the group and the topic."
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [group, topic, partition]
              properties:
                group: {type: string}
                topic: {type: string}
                partition: {type: integer}
                offset: {type: integer, description: "Only a dry run may omit it, and then selects the group's next record."}
                and_earlier: {type: boolean, description: Also skips the unconsumed records before it.}
                dry_run: {type: boolean}
      responses:
        "200": {description: OK, content: {application/json: {schema: {$ref: "#/components/schemas/Skip"}}}}
        "409":
          $ref: "#/components/responses/Error"
          description: The group has active members, or there are earlier records and `and_earlier` is not true.
        default: {$ref: "#/components/responses/Error"}

  /api/group/delete:
    post:
      operationId: deleteGroup
      tags: [Groups]
      summary: Delete a group, or its offsets for one topic
      description: "Permission: Delete on the group, and Read on `topic`."
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [group]
              properties:
                group: {type: string}
                topic:
                  type: string
                  description: Deletes only the offsets for this topic, to which no member may be subscribed.
      responses:
        "200": {$ref: "#/components/responses/Done"}
        "409": {$ref: "#/components/responses/Error", description: The group has active members.}
        default: {$ref: "#/components/responses/Error"}

  /api/transactions:
    get:
      operationId: listTransactions
      tags: [Transactions]
      summary: List the 100 oldest transactions in progress
      description: "Permission: none, but the list has only the transactional IDs that the user may describe."
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [transactions, total, now_ms, warnings]
                properties:
                  transactions: {type: array, items: {$ref: "#/components/schemas/Transaction"}}
                  total: {type: integer}
                  now_ms: {type: integer, description: The time on this node.}
                  warnings: {type: array, items: {type: string}, description: The reasons why transactions may be missing.}
        default: {$ref: "#/components/responses/Error"}

  /api/transactions/abort:
    post:
      operationId: abortTransaction
      tags: [Transactions]
      summary: Abort a transaction and fence its producer
      description: "Copy both fields from the list of transactions. Permission: Write on the transactional ID."
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [transactional_id, started_ms]
              properties:
                transactional_id: {type: string}
                started_ms: {type: integer}
      responses:
        "200": {$ref: "#/components/responses/Done"}
        "409": {$ref: "#/components/responses/Error", description: The transaction has already ended.}
        default: {$ref: "#/components/responses/Error"}

  /api/transactions/hanging:
    get:
      operationId: listHangingTransactions
      tags: [Transactions]
      summary: List up to 100 transactions that their coordinator does not know
      description: >-
        **An active transaction also appears to be hanging if the user may not describe its transactional ID.** Permission: Read
        on the topics.
      parameters: [{name: topic, in: query, schema: {type: string}, description: The default is all topics.}]
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [transactions, total, partitions, offline]
                properties:
                  transactions: {type: array, items: {$ref: "#/components/schemas/HangingTransaction"}}
                  total: {type: integer}
                  partitions: {type: integer, description: The number of searched partitions.}
                  offline: {type: integer, description: The number of skipped partitions.}
        "409": {$ref: "#/components/responses/Error", description: A transaction coordinator is offline.}
        default: {$ref: "#/components/responses/Error"}

  /api/transactions/hanging/abort:
    post:
      operationId: abortHangingTransaction
      tags: [Transactions]
      summary: Abort a hanging transaction
      description: >-
        Copy the four fields from the list of hanging transactions. Permission: Read on the topic, and Alter on the cluster.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [topic, partition, producer_id, start_offset]
              properties:
                topic: {type: string}
                partition: {type: integer}
                producer_id: {type: integer}
                start_offset: {type: integer}
      responses:
        "200": {$ref: "#/components/responses/Done"}
        "409":
          $ref: "#/components/responses/Error"
          description: No such transaction is hanging, or a transaction coordinator is offline.
        default: {$ref: "#/components/responses/Error"}

  /api/reassignments:
    get:
      operationId: getBalancer
      tags: [Reassignments]
      summary: Get the state of the balancer and its moves
      description: "Permission: Describe on the cluster."
      responses:
        "200": {description: OK, content: {application/json: {schema: {$ref: "#/components/schemas/Balancer"}}}}
        "503": {$ref: "#/components/responses/Error", description: No controller is active.}
        default: {$ref: "#/components/responses/Error"}
    post:
      operationId: reassign
      tags: [Reassignments]
      summary: Plan or start a reassignment
      description: "Permission: Describe on the cluster and the topic, and Alter on the cluster to start."
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [goal]
              properties:
                goal:
                  oneOf:
                    - type: object
                      required: [spread]
                      properties:
                        spread:
                          type: array
                          items: {type: integer}
                          description: >-
                            Spreads the replicas across these brokers. An empty array selects the online brokers that are not
                            draining.
                    - type: object
                      required: [assign]
                      properties:
                        assign:
                          type: array
                          items: {type: integer}
                          description: Gives each partition of `topic` these replicas, preferred leader first.
                    - type: object
                      required: [replication_factor]
                      properties:
                        replication_factor: {type: integer}
                topic: {type: string, description: The default is all topics.}
                partitions: {type: array, items: {type: integer}}
                allow_fewer_racks: {type: boolean}
                confirmed:
                  $ref: "#/components/schemas/PlanTotals"
                  description: The `totals` of the plan. Without them, nothing is started.
            example: {topic: orders, goal: {replication_factor: 3}}
      responses:
        "200": {description: OK, content: {application/json: {schema: {$ref: "#/components/schemas/Plan"}}}}
        "409":
          $ref: "#/components/responses/Error"
          description: The plan has changed, or a partition would lose a replica or a rack without permission.
        default: {$ref: "#/components/responses/Error"}

  /api/reassignments/cancel:
    post:
      operationId: cancelReassignments
      tags: [Reassignments]
      summary: Cancel reassignments
      description: "Drains continue. Permission: Alter on the cluster."
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              properties:
                partitions:
                  type: array
                  items: {$ref: "#/components/schemas/PartitionName"}
                  description: The default is all partitions.
      responses:
        "200": {description: The number of cancelled reassignments., content: {application/json: {schema: {type: integer}}}}
        default: {$ref: "#/components/responses/Error"}

  /api/drains:
    post:
      operationId: drain
      tags: [Reassignments]
      summary: Plan or start moving all replicas off a broker
      description: "Permission: Describe on the cluster, and Alter to start."
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [broker]
              properties:
                broker: {type: integer}
                allow_fewer_replicas: {type: boolean}
                allow_fewer_racks: {type: boolean}
                confirmed:
                  $ref: "#/components/schemas/PlanTotals"
                  description: The `totals` of the plan. Without them, nothing is started.
      responses:
        "200": {description: OK, content: {application/json: {schema: {$ref: "#/components/schemas/Plan"}}}}
        "409":
          $ref: "#/components/responses/Error"
          description: The plan has changed, or a partition would lose a replica or a rack without permission.
        default: {$ref: "#/components/responses/Error"}

  /api/drains/cancel:
    post:
      operationId: cancelDrain
      tags: [Reassignments]
      summary: Cancel the drain of a broker
      description: "Permission: Alter on the cluster."
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [broker]
              properties:
                broker: {type: integer}
      responses:
        "200": {$ref: "#/components/responses/Done"}
        "409": {$ref: "#/components/responses/Error", description: The broker is not draining.}
        default: {$ref: "#/components/responses/Error"}

  /api/balancer:
    post:
      operationId: pauseBalancer
      tags: [Reassignments]
      summary: Pause or resume the balancer
      description: "While it is paused, running reassignments finish but no others start. Permission: Alter on the cluster."
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [paused]
              properties:
                paused: {type: boolean}
      responses:
        "200": {$ref: "#/components/responses/Done"}
        default: {$ref: "#/components/responses/Error"}

  /api/users:
    get:
      operationId: listUsers
      tags: [Security]
      summary: List the SCRAM users, 100 per page
      description: "Permission: Describe on the cluster."
      parameters:
        - {$ref: "#/components/parameters/list_search"}
        - {$ref: "#/components/parameters/list_from"}
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                allOf:
                  - {$ref: "#/components/schemas/Counts"}
                  - type: object
                    required: [users]
                    properties:
                      users: {type: array, items: {$ref: "#/components/schemas/User"}}
        default: {$ref: "#/components/responses/Error"}
    post:
      operationId: createUser
      tags: [Security]
      summary: Create a user for SCRAM-SHA-256 and SCRAM-SHA-512
      description: "Permission: Describe and Alter on the cluster."
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [name, password]
              properties:
                name: {type: string}
                password: {type: string}
      responses:
        "200": {$ref: "#/components/responses/Done"}
        "409": {$ref: "#/components/responses/Error", description: The user exists.}
        default: {$ref: "#/components/responses/Error"}

  /api/users/password:
    post:
      operationId: changePassword
      tags: [Security]
      summary: Change the password of a SCRAM user
      description: "Permission: Describe and Alter on the cluster."
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [name, password]
              properties:
                name: {type: string}
                password: {type: string}
      responses:
        "200": {$ref: "#/components/responses/Done"}
        default: {$ref: "#/components/responses/Error"}

  /api/users/delete:
    post:
      operationId: deleteUser
      tags: [Security]
      summary: Delete a SCRAM user
      description: "Its allow ACLs are deleted too, unless barnabas.acl.keep.for.deleted.users is true. Permission: Describe and Alter on the cluster."
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [name]
              properties:
                name: {type: string}
      responses:
        "200": {$ref: "#/components/responses/Done"}
        default: {$ref: "#/components/responses/Error"}

  /api/acls:
    get:
      operationId: listAcls
      tags: [Security]
      summary: List the ACLs, 100 per page
      description: "Permission: Describe on the cluster."
      parameters:
        - {$ref: "#/components/parameters/list_search"}
        - {$ref: "#/components/parameters/list_from"}
      responses:
        "200": {description: OK, content: {application/json: {schema: {$ref: "#/components/schemas/AclList"}}}}
        default: {$ref: "#/components/responses/Error"}
    post:
      operationId: createAcls
      tags: [Security]
      summary: Create an ACL for each pair of a resource and an operation
      description: "Permission: Alter on the cluster."
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [user, resources]
              properties:
                user: {type: string, description: "A user name, a principal, or `*` for all users."}
                resources:
                  type: array
                  items:
                    type: object
                    required: [resource]
                    properties:
                      resource: {type: string, enum: [topic, group, transactional_id, delegation_token, user, cluster]}
                      name: {type: string, description: The cluster needs no name.}
                  description: Up to 16 resources.
                operations:
                  type: array
                  items: {type: string}
                  description: Up to 16 operations, such as `Read`, `DescribeConfigs` or `All`.
                produce: {type: boolean, description: Adds the operations that a producer needs.}
                consume: {type: boolean, description: Adds the operations that a consumer needs.}
                host: {type: string, description: An IP address or a network. The default is all hosts.}
                prefixed: {type: boolean, description: Treats the names as prefixes.}
                deny: {type: boolean}
                dry_run: {type: boolean}
            example: {user: bob, resources: [{resource: topic, name: orders}], operations: [Read]}
      responses:
        "200": {description: OK, content: {application/json: {schema: {type: array, items: {$ref: "#/components/schemas/Acl"}}}}}
        default: {$ref: "#/components/responses/Error"}

  /api/acls/check:
    get:
      operationId: checkAccess
      tags: [Security]
      summary: Explain whether a user may perform an operation
      description: "Permission: Describe on the cluster."
      parameters:
        - {name: user, in: query, required: true, schema: {type: string}}
        - {name: operation, in: query, required: true, schema: {type: string}}
        - {name: resource, in: query, required: true, schema: {type: string}, description: "A resource type, such as `topic`."}
        - {name: name, in: query, schema: {type: string}}
        - {name: host, in: query, schema: {type: string}, description: The client's IP address.}
        - {name: groups, in: query, schema: {type: string}, description: "The user's groups, separated by semicolons."}
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [allowed, explanation]
                properties:
                  allowed: {type: boolean}
                  explanation: {type: string}
        default: {$ref: "#/components/responses/Error"}

  /api/acls/delete:
    post:
      operationId: deleteAcl
      tags: [Security]
      summary: Delete one ACL
      description: "The body is an entry of the list. Permission: Alter on the cluster."
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/Acl"}}}}
      responses:
        "200": {$ref: "#/components/responses/Done"}
        default: {$ref: "#/components/responses/Error"}

  /api/quotas:
    get:
      operationId: listQuotas
      tags: [Security]
      summary: List the quotas, 100 entities per page
      description: "Permission: DescribeConfigs on the cluster."
      parameters:
        - {$ref: "#/components/parameters/list_search"}
        - {$ref: "#/components/parameters/list_from"}
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                allOf:
                  - {$ref: "#/components/schemas/Counts"}
                  - type: object
                    required: [quotas]
                    properties:
                      quotas: {type: array, items: {$ref: "#/components/schemas/Quota"}}
        default: {$ref: "#/components/responses/Error"}
    post:
      operationId: alterQuotas
      tags: [Security]
      summary: Set or remove quotas
      description: "Permission: AlterConfigs on the cluster."
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [entity, values]
              properties:
                entity: {$ref: "#/components/schemas/Entity"}
                values:
                  type: object
                  additionalProperties: {type: [number, "null"]}
                  description: Null removes a quota. Other quotas are unchanged.
            example: {entity: {user: bob}, values: {producer_byte_rate: 1048576}}
      responses:
        "200": {$ref: "#/components/responses/Done"}
        default: {$ref: "#/components/responses/Error"}

  /api/faults:
    get:
      operationId: listFaults
      tags: [Fault rules]
      summary: List the fault rules
      description: "Permission: none."
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [faults]
                properties:
                  faults: {type: array, items: {$ref: "#/components/schemas/FaultRule"}}
        default: {$ref: "#/components/responses/Error"}
    post:
      operationId: addFault
      tags: [Fault rules]
      summary: Add a fault rule
      description: "Permission: none."
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [api, action]
              properties:
                api: {type: string, description: "The name of a Kafka API, such as `Produce`."}
                action: {type: string, enum: [delay, disconnect, drop_response, error]}
                topic: {type: string}
                client_id: {type: string}
                count:
                  type: [integer, "null"]
                  description: The number of requests to affect. The default is 1, and null means all.
                delay_ms: {type: integer, description: The delay for the action `delay`.}
                error: {type: string, description: "The error for the action `error`, such as `NOT_ENOUGH_REPLICAS`."}
            example: {api: Produce, topic: orders, action: drop_response}
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [id]
                properties:
                  id: {type: integer}
        default: {$ref: "#/components/responses/Error"}

  /api/faults/delete:
    post:
      operationId: deleteFault
      tags: [Fault rules]
      summary: Remove a fault rule
      description: "Permission: none."
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [id]
              properties:
                id: {type: integer}
      responses:
        "200":
          description: The final state of the rule.
          content: {application/json: {schema: {$ref: "#/components/schemas/FaultRule"}}}
        default: {$ref: "#/components/responses/Error"}

  /:
    get:
      operationId: getConsole
      tags: [Web console]
      summary: Get the HTML document of the web console
      description: "Permission: none."
      security: []
      responses:
        "200": {description: OK, content: {text/html: {schema: {type: string}}}}

  /{file}:
    get:
      operationId: getConsoleFile
      tags: [Web console]
      summary: Get a script, style sheet or icon of the web console
      description: "Permission: none."
      security: []
      parameters: [{name: file, in: path, required: true, schema: {type: string}}]
      responses:
        "200": {description: OK, content: {"*/*": {}}}
        "404": {description: The file does not exist., content: {text/plain: {schema: {type: string}}}}

components:
  securitySchemes:
    session:
      type: apiKey
      in: cookie
      name: barnabas-CLUSTER_ID
      description: The cookie from `POST /api/login`. Its name ends with the cluster's ID.
    certificate: {type: mutualTLS}
    basic: {type: http, scheme: basic}
    bearer: {type: http, scheme: bearer}

  parameters:
    topic: {name: topic, in: path, required: true, schema: {type: string}}
    broker: {name: broker, in: path, required: true, schema: {type: integer}}
    list_search:
      name: search
      in: query
      schema: {type: string}
      description: Words that an entry must all contain, in any case.
    list_from: {name: from, in: query, schema: {type: integer}, description: The index of the first entry.}
    records_from:
      name: from
      in: query
      schema: {type: string}
      description: "The first page: `end` (the default) for the newest records, `start`, an offset, or `@` followed by a time."
    records_partition: {name: partition, in: query, schema: {type: integer}, description: The only partition to read.}
    records_limit:
      name: limit
      in: query
      schema: {type: integer}
      description: The maximum number of records, from 1 to 500. The default is 50.
    records_search:
      name: search
      in: query
      schema: {type: string}
      description: Text in the key, the value or a header, in any case.
    records_key: {name: key, in: query, schema: {type: string}, description: The exact key.}
    records_header:
      name: header
      in: query
      schema: {type: array, items: {type: string}}
      description: A header name, or `NAME=VALUE`.
    records_where:
      name: where
      in: query
      schema: {type: array, items: {type: string}}
      description: A condition on a JSON field, such as `items.0.price>=10`. `header` and `where` may occur 16 times in total.
    records_undecodable:
      name: undecodable
      in: query
      schema: {type: boolean}
      description: Selects the records that cannot be decoded.
    records_header_format: {name: header_format, in: query, schema: {$ref: "#/components/schemas/DataFormat"}}
    records_key_format: {name: key_format, in: query, schema: {$ref: "#/components/schemas/DataFormat"}}
    records_value_format: {name: value_format, in: query, schema: {$ref: "#/components/schemas/DataFormat"}}
    records_uncommitted:
      name: uncommitted
      in: query
      schema: {type: boolean}
      description: Includes the records of open and aborted transactions.

  responses:
    Done: {description: The request succeeded., content: {application/json: {schema: {type: "null"}}}}
    Error:
      description: |
        The request failed.

        | Status | Meaning |
        |---|---|
        | 400 | A parameter, the JSON syntax or a record is invalid, or the cluster rejected the change. |
        | 401 | The session is missing or has expired. |
        | 403 | An ACL denies the request, changes are disabled, or the `Host` or `Origin` is not allowed. |
        | 404 | The route or the resource does not exist. |
        | 405 | The route does not support the method. |
        | 413 | The body exceeds 64 KiB (256 KiB for a cursor, 32 MiB for a record), or has more than 2,000 JSON values. |
        | 415 | The content type is not `application/json`. |
        | 422 | A field of the body is missing, is unknown or has the wrong type. |
        | 429 | The user has too many requests or large bodies in progress. |
        | 501 | A broker does not support the operation, for example during an upgrade. |
        | 502, 503 | A node is unavailable, a read took too long, or the user has too many unread responses. |
      content: {application/json: {schema: {$ref: "#/components/schemas/Error"}}}

  schemas:
    Acl:
      type: object
      required: [principal, allow, operation, resource, name, prefixed, host]
      properties:
        principal: {type: string}
        allow: {type: boolean}
        operation: {type: string}
        resource: {type: string}
        name: {type: string}
        prefixed: {type: boolean}
        host: {type: string}

    AclList:
      allOf:
        - {$ref: "#/components/schemas/Counts"}
        - type: object
          required: [authorizer, super_users, allow_everyone_if_no_acl_found, acls]
          properties:
            authorizer: {type: boolean, description: "If it is false, the cluster allows every operation."}
            super_users: {type: [array, "null"], items: {type: string}}
            allow_everyone_if_no_acl_found: {type: [boolean, "null"]}
            acls: {type: array, items: {$ref: "#/components/schemas/Acl"}}

    Backlog:
      type: object
      required: [pending, is_upper_bound, next_delivery_ms, lateness_ms, error]
      properties:
        pending: {type: integer}
        is_upper_bound: {type: boolean, description: Whether `pending` may include replaced and cancelled records.}
        next_delivery_ms: {type: [integer, "null"]}
        lateness_ms: {type: integer}
        error: {type: [string, "null"], description: The reason why delivery is blocked.}

    Balancer:
      type: object
      required: [mode, paused, running, queued, blocked, remaining_bytes, remaining_ms, moves, drains, alerts, notes]
      properties:
        mode: {type: string}
        paused: {type: boolean}
        running: {type: integer}
        queued: {type: integer}
        blocked: {type: integer}
        remaining_bytes: {type: integer}
        remaining_ms: {type: [integer, "null"]}
        moves: {type: array, items: {$ref: "#/components/schemas/Move"}}
        drains: {type: array, items: {$ref: "#/components/schemas/Drain"}}
        alerts:
          type: array
          items:
            type: object
            required: [code, message]
            properties:
              code: {type: string, enum: [outage, disk_full]}
              message: {type: string}
        notes: {type: array, items: {type: string}}

    Broker:
      type: object
      required: [id, host, port, rack, controller, fenced, maintenance, state, leader_count, replicas, in_sync, disks, disk_error]
      properties:
        id: {type: integer}
        host: {type: string}
        port: {type: integer}
        rack: {type: [string, "null"]}
        controller: {type: boolean}
        fenced: {type: boolean}
        maintenance: {type: boolean}
        state:
          type: string
          enum: [online, fenced, unreachable]
          description: An `unreachable` broker does not respond but is not fenced.
        leader_count: {type: integer}
        replicas: {type: integer}
        in_sync: {type: integer}
        disks:
          type: array
          items: {$ref: "#/components/schemas/Disk"}
          description: Empty without Describe on the cluster, or if the broker does not respond.
        disk_error: {type: [string, "null"], description: The reason why an online broker did not report its disks.}

    BrokerEffect:
      type: object
      required:
        [broker, replicas_before, replicas_after, incoming_bytes, outgoing_bytes, total_bytes, used_bytes_before,
         used_bytes_after]
      properties:
        broker: {type: integer}
        replicas_before: {type: integer}
        replicas_after: {type: integer}
        incoming_bytes: {type: integer}
        outgoing_bytes: {type: integer}
        total_bytes: {type: [integer, "null"]}
        used_bytes_before: {type: [integer, "null"]}
        used_bytes_after: {type: [integer, "null"]}

    BusyTopic:
      allOf:
        - {$ref: "#/components/schemas/Traffic"}
        - type: object
          required: [topic]
          properties:
            topic: {type: string}

    Bytes:
      description: UTF-8 text, or any bytes in base64.
      oneOf:
        - {type: string}
        - type: object
          required: [base64]
          properties:
            base64: {type: string}

    Client:
      description: >-
        The fields from `new_connections` to `throttle_ms` are rates per second. A name is null in a row that sums several
        clients.
      type: object
      required:
        [principal, client_id, address, software, connections, new_connections, bytes_in, bytes_out, requests, errors,
         throttle_ms, exceeded_quota, last_error, quota_entity]
      properties:
        principal: {type: [string, "null"]}
        client_id: {type: [string, "null"]}
        address: {type: [string, "null"]}
        software: {type: [string, "null"]}
        connections: {type: integer}
        new_connections: {type: number}
        bytes_in: {type: number}
        bytes_out: {type: number}
        requests: {type: number}
        errors: {type: number}
        throttle_ms: {type: number}
        exceeded_quota: {type: [string, "null"], description: The key of a quota that the client has exceeded.}
        last_error:
          type: [object, "null"]
          required: [error, api, time_ms]
          properties:
            error: {type: string}
            api: {type: string}
            time_ms: {type: integer}
        quota_entity:
          type: [object, "null"]
          required: [type, name]
          properties:
            type: {type: string, enum: [user, client-id]}
            name: {type: string}
          description: The entity whose quota would limit this client.

    Cluster:
      allOf:
        - {$ref: "#/components/schemas/Health"}
        - type: object
          required: [draining, quorum, quorum_error, lagging_replicas, reassignments, reassignment_count]
          properties:
            draining: {type: array, items: {type: integer}, description: The IDs of the draining brokers.}
            quorum: {oneOf: [{$ref: "#/components/schemas/Quorum"}, {type: "null"}]}
            quorum_error: {type: [string, "null"], description: The reason why `quorum` is null.}
            lagging_replicas:
              type: array
              items: {$ref: "#/components/schemas/LaggingReplica"}
              description: Up to 50 replicas that are out of sync.
            reassignments:
              type: [array, "null"]
              items:
                allOf:
                  - {$ref: "#/components/schemas/PartitionName"}
                  - type: object
                    required: [replicas, adding, removing]
                    properties:
                      replicas: {type: array, items: {type: integer}}
                      adding: {type: array, items: {type: integer}}
                      removing: {type: array, items: {type: integer}}
              description: Up to 50 reassignments in progress.
            reassignment_count: {type: integer}

    ConditionReport:
      type: object
      required: [evidence, problem]
      properties:
        evidence:
          type: string
          enum: [none, not_json, missing, "null", mismatch, compared, unordered]
          description: Across pages, keep the entry whose evidence comes last in this list.
        problem: {type: [string, "null"], description: The reason why the condition does not work on this page.}

    Config:
      type: object
      required: [name, value, source, sensitive, read_only, documentation, readable]
      properties:
        name: {type: string}
        value: {type: [string, "null"], description: Null if the config is unset or sensitive.}
        source: {type: string, enum: [topic, broker, all_brokers, file, default, group, client_metrics, other]}
        sensitive: {type: boolean}
        read_only: {type: boolean}
        documentation: {type: [string, "null"]}
        readable: {type: [string, "null"], description: "The value with a unit, such as `7 days`."}

    ConfigChanges:
      description: The new value of each config, which may have a unit, as in `12h` or `2 MiB`. Null removes the override.
      type: object
      additionalProperties: {type: [string, "null"]}

    Consumer:
      allOf:
        - {$ref: "#/components/schemas/GroupListing"}
        - type: object
          required: [assigned_partitions]
          properties:
            assigned_partitions: {type: integer}

    Content:
      description: The data is in `text` if it is UTF-8, and otherwise in `base64`.
      oneOf:
        - type: object
          required: [text]
          properties:
            text: {type: string}
            base64: false
        - type: object
          required: [base64]
          properties:
            base64: {type: string}
            text: false

    Counts:
      type: object
      required: [matching, total]
      properties:
        matching: {type: integer, description: The number of entries that match the search.}
        total: {type: integer, description: The number of entries before the search.}

    DataFormat: {type: string, enum: [auto, text, json, hex, int, uint, uuid, msgpack, schema]}

    DetailedTopic:
      allOf:
        - {$ref: "#/components/schemas/Topic"}
        - type: object
          required: [rate]
          properties:
            rate: {$ref: "#/components/schemas/Traffic"}

    Disk:
      type: object
      required: [directory, total_bytes, usable_bytes, offline, hung, cordoned]
      properties:
        directory: {type: string}
        total_bytes: {type: [integer, "null"]}
        usable_bytes: {type: [integer, "null"], description: Zero while the directory is full.}
        offline: {type: boolean}
        hung: {type: boolean, description: The disk does not respond.}
        cordoned: {type: boolean, description: The directory receives no new replicas.}

    Drain:
      type: object
      required: [broker, replicas, blocked, options]
      properties:
        broker: {type: integer}
        replicas: {type: integer, description: The number of replicas that the broker still has.}
        blocked: {type: integer, description: The number of these replicas whose move is blocked.}
        options:
          type: object
          required: [allow_fewer_replicas, allow_fewer_racks]
          properties:
            allow_fewer_replicas: {type: boolean}
            allow_fewer_racks: {type: boolean}

    Entity:
      description: The name of a `user`, a `client-id`, both, or an `ip`. The name null selects the default.
      type: object
      additionalProperties: {type: [string, "null"]}

    Error:
      type: object
      required: [error]
      properties:
        error: {type: string}

    FaultRule:
      type: object
      required: [id, api, count, matches]
      properties:
        id: {type: integer}
        api: {type: string}
        count: {type: [integer, "null"]}
        matches: {type: integer, description: The number of requests that the rule has affected.}

    Group:
      type: object
      required: [group, type, state, assignor, members, lag, configs]
      properties:
        group: {type: string}
        type: {type: [string, "null"], enum: [consumer, classic, share, streams, null]}
        state: {type: string}
        assignor: {type: string}
        members: {type: array, items: {$ref: "#/components/schemas/Member"}}
        lag:
          type: object
          required: [group, state, lag, time_lag_ms, topics]
          properties:
            group: {type: string}
            state: {type: string}
            lag: {type: [integer, "null"]}
            time_lag_ms: {type: [integer, "null"]}
            topics: {type: array, items: {$ref: "#/components/schemas/TopicLag"}}
            causes: {type: array, items: {$ref: "#/components/schemas/LagCause"}}
        configs:
          type: [array, "null"]
          items: {$ref: "#/components/schemas/Config"}
          description: The overrides. Null without DescribeConfigs on the group.

    GroupListing:
      type: object
      required: [group, type, state, protocol, lag, leaderless]
      properties:
        group: {type: string}
        type: {type: [string, "null"]}
        state: {type: [string, "null"]}
        protocol:
          type: string
          description: The protocol type, such as `consumer` or `connect`. Empty if the group only stores offsets.
        lag: {type: [integer, "null"]}
        leaderless: {type: boolean, description: "Whether a partition has no leader, so that the lag is a lower bound."}

    GroupRow:
      allOf:
        - {$ref: "#/components/schemas/GroupListing"}
        - type: object
          required: [time_lag_ms, members, topics, error, causes]
          properties:
            time_lag_ms: {type: [integer, "null"], description: The age of the oldest record that the group has not consumed.}
            members: {type: [integer, "null"]}
            topics: {type: array, items: {type: string}}
            error: {type: [string, "null"], description: The reason why the members and the lag are unknown.}
            causes:
              type: array
              items: {$ref: "#/components/schemas/LagCause"}
              description: The causes of the lag, the most serious first.

    HangingTransaction:
      allOf:
        - {$ref: "#/components/schemas/PartitionName"}
        - type: object
          required: [start_offset, last_written_ms, producer_id, producer_epoch, coordinator_epoch, transactional_id]
          properties:
            start_offset: {type: integer}
            last_written_ms: {type: [integer, "null"]}
            producer_id: {type: integer}
            producer_epoch: {type: integer}
            coordinator_epoch: {type: integer}
            transactional_id: {type: "null"}

    Health:
      type: object
      required: [brokers, may_describe_cluster, partitions, offline, under_replicated, offline_count, under_replicated_count]
      properties:
        brokers: {type: array, items: {$ref: "#/components/schemas/Broker"}}
        may_describe_cluster: {type: boolean}
        partitions: {type: integer}
        offline: {type: array, items: {type: string}, description: Up to 20 partitions without a reachable leader.}
        under_replicated: {type: array, items: {type: string}, description: Up to 20 partitions with replicas outside the ISR.}
        offline_count: {type: integer}
        under_replicated_count: {type: integer}

    History:
      description: Each array has one element for every 5 s. Traffic is per second, and disk usage is a fraction.
      type: object
      required:
        [time_ms, records_in, bytes_in, bytes_out, produce_p50_ms, produce_p99_ms, disk_fullest, disk_average, lag, time_lag_ms]
      properties:
        time_ms: {type: array, items: {type: integer}}
        records_in: {type: array, items: {type: [number, "null"]}}
        bytes_in: {type: array, items: {type: [number, "null"]}}
        bytes_out: {type: array, items: {type: [number, "null"]}}
        produce_p50_ms: {type: array, items: {type: [number, "null"]}}
        produce_p99_ms: {type: array, items: {type: [number, "null"]}}
        disk_fullest: {type: array, items: {type: [number, "null"]}}
        disk_average: {type: array, items: {type: [number, "null"]}}
        lag: {type: array, items: {type: [integer, "null"]}}
        time_lag_ms: {type: array, items: {type: [number, "null"]}}

    LagCause:
      type: object
      required: [cause, problem, partition, partitions, message, steps, idle_ms]
      properties:
        cause: {type: string, description: A name such as `stuck`. The guide to consumer lag lists all of them.}
        problem: {type: boolean, description: "False if the lag may be intended, or the evidence is insufficient."}
        partition: {type: string, description: "The partition that `message` explains, such as `orders-3`."}
        partitions: {type: integer, description: The number of partitions with this cause.}
        message: {type: string}
        steps:
          type: array
          items:
            type: object
            required: [purpose, command]
            properties:
              purpose: {type: string}
              command: {type: string}
        idle_ms: {type: [integer, "null"]}

    LaggingGroup:
      type: object
      required: [group, lag, partial]
      properties:
        group: {type: string}
        lag: {type: integer}
        partial: {type: boolean, description: Whether the lag is a lower bound.}

    LaggingReplica:
      allOf:
        - {$ref: "#/components/schemas/PartitionName"}
        - type: object
          required: [broker, bytes, leader_bytes]
          properties:
            broker: {type: integer}
            bytes: {type: [integer, "null"]}
            leader_bytes: {type: [integer, "null"]}

    Load:
      type: object
      required:
        [history, busiest_topics, lagging_groups, unreachable_brokers, brokers_without_history, brokers_at_limit, short_histories]
      properties:
        history:
          oneOf: [{$ref: "#/components/schemas/History"}, {type: "null"}]
          description: Null if the user may not describe the cluster, or the selected topic or group.
        busiest_topics: {type: array, items: {$ref: "#/components/schemas/BusyTopic"}, description: Up to five topics.}
        lagging_groups: {type: array, items: {$ref: "#/components/schemas/LaggingGroup"}, description: Up to five groups.}
        unreachable_brokers: {type: array, items: {type: integer}}
        brokers_without_history: {type: array, items: {type: integer}}
        brokers_at_limit:
          type: array
          items: {type: integer}
          description: The brokers that have no memory for the history of this topic or group.
        short_histories:
          type: array
          items:
            type: object
            required: [broker, time_ms]
            properties:
              broker: {type: integer}
              time_ms: {type: integer}
          description: The brokers that lack the earlier samples, with the time of their first one.

    Member:
      type: object
      required: [member, instance, client_id, host, assigned]
      properties:
        member: {type: string}
        instance: {type: [string, "null"], description: The `group.instance.id` of a static member.}
        client_id: {type: string}
        host: {type: string}
        assigned:
          type: object
          additionalProperties: {type: array, items: {type: integer}}
          description: The assigned partitions by topic.

    Mirror:
      allOf:
        - {$ref: "#/components/schemas/MirrorProgress"}
        - type: object
          required: [mirror, source_cluster_id, topics, sync, is_source_unused, problems, notes, version, settings]
          properties:
            mirror: {type: string}
            source_cluster_id: {type: string}
            topics: {type: array, items: {$ref: "#/components/schemas/MirrorTopic"}}
            sync:
              oneOf: [{$ref: "#/components/schemas/MirrorSync"}, {type: "null"}]
              description: The results of the last sync, or null if the broker that syncs the mirror did not respond.
            is_source_unused: {type: boolean, description: Whether the source is verified to have had no client for 5 minutes.}
            problems: {type: array, items: {type: string}, description: The conditions that need an operator.}
            notes: {type: array, items: {type: string}, description: The conditions that may be intentional or temporary.}
            version: {type: integer}
            settings: {$ref: "#/components/schemas/MirrorSettings"}

    MirrorGroup:
      type: object
      required:
        [group, state, reason, is_left_behind, source, destination, is_share_group, is_standalone, topics, source_position,
         source_idle_ms]
      properties:
        group: {type: string}
        state: {type: string, enum: [synced, moved, behind, unknown, diverged]}
        reason: {type: [string, "null"]}
        is_left_behind:
          type: boolean
          description: Whether the group has been active on the source since one of its topics was promoted.
        source: {$ref: "#/components/schemas/MirrorGroupActivity"}
        destination: {$ref: "#/components/schemas/MirrorGroupActivity"}
        is_share_group: {type: boolean}
        is_standalone:
          type: boolean
          description: Whether the group's consumers use `assign()`, and so never appear as members.
        topics: {type: array, items: {type: string}}
        source_position: {type: integer}
        source_idle_ms: {type: integer}

    MirrorGroupActivity:
      type: object
      required: [has_members, commit_age_ms]
      properties:
        has_members: {type: boolean}
        commit_age_ms: {type: [integer, "null"]}

    MirrorOffsets:
      type: object
      required:
        [synced_at_ms, is_complete, observed_ms, groups, behind, moved, diverged, active_in_both, left_behind, listed, error,
         config_error]
      properties:
        synced_at_ms: {type: [integer, "null"]}
        is_complete: {type: boolean}
        observed_ms: {type: integer}
        groups: {type: integer}
        behind: {type: integer}
        moved: {type: integer}
        diverged: {type: integer}
        active_in_both: {type: integer}
        left_behind: {type: integer}
        listed: {type: array, items: {$ref: "#/components/schemas/MirrorGroup"}}
        error: {type: [string, "null"]}
        config_error: {type: [string, "null"]}

    MirrorProgress:
      type: object
      required: [lag, lag_bytes, bytes_per_second, remaining_ms]
      properties:
        lag: {type: [integer, "null"], description: The number of offsets to copy.}
        lag_bytes: {type: integer, description: An estimate of the bytes to copy.}
        bytes_per_second: {type: integer}
        remaining_ms: {type: [integer, "null"], description: An estimate of the time left.}

    MirrorSettings:
      type: object
      required: [topics, groups, sync_acls, bytes_per_second, configs, replication_factor, is_paused]
      properties:
        topics: {$ref: "#/components/schemas/Selection"}
        groups: {$ref: "#/components/schemas/Selection"}
        sync_acls: {type: boolean}
        bytes_per_second: {type: [integer, "null"], description: "The rate limit of the mirror, or null for no limit."}
        configs: {type: object, additionalProperties: {type: string}}
        replication_factor: {type: [integer, "null"]}
        is_paused: {type: boolean}

    MirrorSync:
      type: object
      required: [broker, is_listed, error, topic_errors, unmirrored, skipped_configs, offsets, acls]
      properties:
        broker: {type: integer}
        is_listed: {type: boolean}
        error: {type: [string, "null"]}
        topic_errors: {type: object, additionalProperties: {type: string}}
        unmirrored: {type: array, items: {type: string}}
        skipped_configs: {type: object, additionalProperties: {type: string}}
        offsets: {$ref: "#/components/schemas/MirrorOffsets"}
        acls:
          type: [object, "null"]
          required: [copied, local_only, missing_users, error]
          properties:
            copied: {type: integer}
            local_only: {type: integer}
            missing_users: {type: array, items: {type: string}}
            error: {type: [string, "null"]}

    MirrorTopic:
      allOf:
        - {$ref: "#/components/schemas/MirrorProgress"}
        - type: object
          required:
            [topic, state, partition_count, source, producers, failure, waiting_for, is_forced, partitions, cutover,
             fenced_configs, late_offsets, producer_count]
          properties:
            topic: {type: string}
            state: {type: string, enum: [mirroring, promoting, writable, resyncing, repairing, returning, returned, failed]}
            partition_count: {type: integer}
            source:
              type: string
              enum: [active, unknown, fenced, idle]
              description: Whether clients still write to the source topic.
            producers:
              type: array
              items: {type: string}
              description: Up to 20 producers that have written to the source in the last day.
            failure: {type: [string, "null"], description: The reason for the state `failed`.}
            waiting_for: {type: [string, "null"], description: The condition for which a promotion is waiting.}
            is_forced: {type: boolean, description: "Whether a failover, as opposed to a promotion, has made the topic writable."}
            partitions: {type: array, maxItems: 0, description: Always empty.}
            cutover: {type: array, maxItems: 0, description: Always empty.}
            fenced_configs:
              type: object
              additionalProperties: {type: [string, "null"]}
              description: The original values of the configs that the fence replaces on the source.
            late_offsets:
              type: integer
              description: The offsets that the source has after the cutover, and that no repair has copied.
            producer_count: {type: integer}

    Move:
      allOf:
        - {$ref: "#/components/schemas/ReplicaChange"}
        - type: object
          required: [reason, reason_message, started, blocked, blocked_message, remaining_bytes, remaining_ms]
          properties:
            reason: {type: string, enum: [lost_broker, drain, requested, full_disk, rack_repair, new_broker, external]}
            reason_message: {type: string}
            started: {type: boolean, description: Whether a reassignment is in progress. It can be blocked nevertheless.}
            blocked:
              type: [object, "null"]
              required: [code]
              properties:
                code: {type: string}
                broker: {type: integer}
                limit_percent: {type: integer}
            blocked_message: {type: [string, "null"]}
            remaining_bytes: {type: integer}
            remaining_ms: {type: [integer, "null"]}

    OffsetChange:
      allOf:
        - {$ref: "#/components/schemas/PartitionName"}
        - type: object
          required: [committed_offset, new_offset, end_offset]
          properties:
            committed_offset: {type: [integer, "null"]}
            new_offset: {type: integer}
            end_offset: {type: [integer, "null"]}

    Operation: {type: string, enum: [Read, Write, Create, Delete, Alter, AlterConfigs]}

    Overview:
      description: The lists of problems are empty while a broker is unreachable or no controller is active.
      allOf:
        - {$ref: "#/components/schemas/Health"}
        - type: object
          required:
            [cluster_id, has_active_controller, offline_controllers, under_min_isr, under_min_isr_count, limit_problems,
             delivery_problems, mirror_problems, group_problems, group_problem_count, group_errors, topics, traffic]
          properties:
            cluster_id: {type: [string, "null"]}
            has_active_controller: {type: boolean}
            offline_controllers: {type: array, items: {type: integer}}
            under_min_isr:
              type: array
              items: {type: string}
              description: Up to 20 partitions that reject writes with `acks=all`.
            under_min_isr_count: {type: integer}
            limit_problems: {type: array, items: {type: string}}
            delivery_problems: {type: array, items: {type: string}}
            mirror_problems: {type: array, items: {type: string}}
            group_problems:
              type: array
              items:
                type: object
                required: [group, cause]
                properties:
                  group: {type: string}
                  cause: {type: string}
              description: Up to 20 groups whose lag is a problem.
            group_problem_count: {type: integer}
            group_errors: {type: array, items: {type: string}, description: The reasons why `group_problems` may be incomplete.}
            topics: {type: integer}
            traffic:
              oneOf: [{$ref: "#/components/schemas/Traffic"}, {type: "null"}]
              description: The totals of this node since its startup.

    Partition:
      description: The leader, the offsets and the size of an offline partition are null.
      type: object
      required: [partition, leader, replicas, in_sync, start_offset, end_offset, size_bytes, rate, hot]
      properties:
        partition: {type: integer}
        leader: {type: [integer, "null"]}
        replicas: {type: array, items: {type: integer}}
        in_sync: {type: array, items: {type: integer}}
        start_offset: {type: [integer, "null"]}
        end_offset: {type: [integer, "null"]}
        size_bytes: {type: [integer, "null"]}
        rate: {oneOf: [{$ref: "#/components/schemas/Traffic"}, {type: "null"}]}
        hot:
          type: boolean
          description: Whether it receives at least 1 KiB/s, and three times the average of the topic's other partitions.

    PartitionLag:
      type: object
      required: [partition, committed_offset, end_offset, lag, time_lag_ms, leaderless, member, members]
      properties:
        cause: {type: string}
        partition: {type: integer}
        committed_offset: {type: [integer, "null"]}
        end_offset: {type: [integer, "null"]}
        lag: {type: [integer, "null"]}
        time_lag_ms: {type: [integer, "null"]}
        leaderless: {type: boolean}
        member: {type: [string, "null"], description: "The assigned member, if there is exactly one."}
        members: {type: integer}

    PartitionName:
      type: object
      required: [topic, partition]
      properties:
        topic: {type: string}
        partition: {type: integer}

    Payload:
      description: A key, a value or a header value, truncated to 1,024 bytes.
      allOf:
        - {$ref: "#/components/schemas/Content"}
        - type: object
          required: [size, truncated]
          properties:
            size: {type: integer, description: The length before truncation.}
            truncated: {type: boolean}
            decoded:
              $ref: "#/components/schemas/Payload"
              description: >-
                The data in the chosen format, or as JSON if it has a schema. A page decodes up to 256 KiB each, and about 8 MiB
                in total.
            decode_error: {type: string}
            schema: {$ref: "#/components/schemas/SchemaRef"}

    PendingRecord:
      type: object
      required: [partition, offset, delivery_ms, key, is_key_truncated]
      properties:
        partition: {type: integer}
        offset: {type: integer}
        delivery_ms: {type: integer}
        key: {oneOf: [{$ref: "#/components/schemas/Bytes"}, {type: "null"}]}
        is_key_truncated: {type: boolean}

    Plan:
      type: object
      required: [totals, moves, blocked, brokers]
      properties:
        totals: {$ref: "#/components/schemas/PlanTotals"}
        moves:
          type: array
          items:
            allOf:
              - {$ref: "#/components/schemas/ReplicaChange"}
              - type: object
                required: [copied_bytes]
                properties:
                  copied_bytes: {type: integer}
          description: The first 200 moves.
        blocked:
          type: array
          items:
            type: object
            required: [message, partitions, example]
            properties:
              message: {type: string}
              partitions: {type: integer}
              example: {type: string}
          description: The partitions that cannot move, grouped by the reason.
        brokers: {type: array, items: {$ref: "#/components/schemas/BrokerEffect"}}

    PlanTotals:
      type: object
      required: [partitions, copied_bytes, shrinking, targets, sources]
      properties:
        partitions: {type: integer}
        copied_bytes: {type: integer}
        shrinking: {type: integer, description: The number of partitions that end up with fewer replicas.}
        targets: {type: array, items: {type: integer}, description: The brokers that receive replicas.}
        sources: {type: array, items: {type: integer}, description: The brokers that lose replicas.}

    PlannedDeletion:
      type: object
      required: [partition, start_offset, new_start_offset, end_offset]
      properties:
        partition: {type: integer}
        start_offset: {type: integer}
        new_start_offset: {type: integer}
        end_offset: {type: integer}

    Producer:
      description: The traffic is per second. A name is null in a row that sums several clients.
      type: object
      required: [principal, client_id, address, records_in, bytes_in, last_write_ms]
      properties:
        principal: {type: [string, "null"]}
        client_id: {type: [string, "null"]}
        address: {type: [string, "null"]}
        records_in: {type: number}
        bytes_in: {type: number}
        last_write_ms: {type: integer}

    Quorum:
      type: object
      required: [leader, leader_epoch, high_watermark, clock_ms, voters, observers]
      properties:
        leader: {type: [integer, "null"], description: The active controller.}
        leader_epoch: {type: integer}
        high_watermark: {type: integer}
        clock_ms: {type: [integer, "null"], description: The time on the active controller.}
        voters: {type: array, items: {$ref: "#/components/schemas/QuorumMember"}}
        observers: {type: array, items: {$ref: "#/components/schemas/QuorumMember"}}

    QuorumMember:
      type: object
      required: [id, lag, last_contact_ms]
      properties:
        id: {type: integer}
        lag: {type: integer}
        last_contact_ms: {type: [integer, "null"]}

    Quota:
      type: object
      required: [entity, values]
      properties:
        entity: {$ref: "#/components/schemas/Entity"}
        values: {type: object, additionalProperties: {type: number}}

    RecordHeader:
      description: The name and the value of a header.
      type: array
      prefixItems: [{type: string}, {oneOf: [{$ref: "#/components/schemas/Payload"}, {type: "null"}]}]
      minItems: 2
      maxItems: 2

    RecordPage:
      type: object
      required: [records, before, after, scanned, skipped, leaderless, last, remaining, open_transactions]
      properties:
        records: {type: array, items: {$ref: "#/components/schemas/TopicRecord"}, description: The oldest record comes first.}
        before: {type: string, description: The cursor for the previous page.}
        after: {type: string, description: The cursor for the next page.}
        scanned: {type: integer}
        skipped: {type: integer, description: "The records that `newest` has omitted, because too many arrived."}
        leaderless: {type: array, items: {type: integer}, description: The partitions that could not be read.}
        last: {type: boolean, description: Whether there are no more records in this direction.}
        remaining: {type: integer, description: The number of offsets that are left in this direction.}
        open_transactions:
          type: array
          items:
            type: object
            required: [partition, offset, hidden]
            properties:
              partition: {type: integer}
              offset: {type: integer}
              hidden: {type: integer}
          description: Where an open transaction begins, and how many offsets it hides.
        filter_warning: {type: string, description: "Present if the filters saw undecoded data, so that matches may be missing."}
        conditions:
          type: array
          items: {$ref: "#/components/schemas/ConditionReport"}
          description: One entry for each `where` parameter.

    ReplicaChange:
      allOf:
        - {$ref: "#/components/schemas/PartitionName"}
        - type: object
          required: [replicas, new_replicas]
          properties:
            replicas: {type: array, items: {type: integer}}
            new_replicas: {type: array, items: {type: integer}}

    Report:
      type: object
      required: [findings, not_checked]
      properties:
        findings:
          type: array
          items:
            type: object
            required: [level, check, message]
            properties:
              level: {type: string, enum: [problem, application, advice]}
              check: {type: string}
              message: {type: string}
        not_checked:
          type: array
          items:
            type: object
            required: [check, reason]
            properties:
              check: {type: string}
              reason: {type: string}

    Resend:
      type: object
      required: [topic, targets, unsendable, outcome]
      properties:
        topic: {type: string}
        targets: {type: array, items: {$ref: "#/components/schemas/ResendTarget"}}
        unsendable:
          type: array
          items:
            type: object
            required: [reason, offsets]
            properties:
              reason: {type: string}
              offsets: {type: string}
        outcome:
          type: [object, "null"]
          required: [sent, unconfirmed, unsent, error]
          properties:
            sent: {type: string}
            unconfirmed: {type: string}
            unsent: {type: string}
            error: {type: [string, "null"]}
          description: Null for a dry run. Records that are `unconfirmed` may have been written.

    ResendTarget:
      allOf:
        - {$ref: "#/components/schemas/PartitionName"}
        - type: object
          required: [records, offsets]
          properties:
            records: {type: integer}
            offsets: {type: string}

    Schedule:
      allOf:
        - {$ref: "#/components/schemas/Backlog"}
        - type: object
          required: [topic, partition_count, target, target_partition_count, partitions, unavailable_partitions]
          properties:
            topic: {type: string}
            partition_count: {type: integer}
            target: {type: string}
            target_partition_count: {type: [integer, "null"], description: Null if the target does not exist.}
            partitions:
              type: array
              items:
                allOf:
                  - {$ref: "#/components/schemas/Backlog"}
                  - type: object
                    required: [partition]
                    properties:
                      partition: {type: integer}
            unavailable_partitions: {type: array, items: {type: integer}}

    SchemaRef:
      description: A schema ID or GUID, optionally followed by a colon and the name of a Protobuf message.
      oneOf: [{type: integer}, {type: string}]

    Selection:
      type: object
      required: [include, exclude]
      properties:
        include: {type: array, items: {type: string}, description: An empty list selects all names.}
        exclude: {type: array, items: {type: string}}

    Session:
      description: The IDs and the version are null until the client has access.
      type: object
      required:
        [node_id, cluster_id, version, login, cluster_name, password_auth, token_auth, oidc_auth, certificate_auth, user,
         writable]
      properties:
        node_id: {type: [integer, "null"]}
        cluster_id: {type: [string, "null"]}
        version: {type: [string, "null"]}
        login:
          type: string
          enum: [none, required, unavailable]
          description: Whether a login is needed. `unavailable` means that the client has no way to log in.
        cluster_name: {type: [string, "null"], description: The value of `barnabas.cluster.name`.}
        password_auth: {type: boolean}
        token_auth: {type: boolean}
        oidc_auth: {type: boolean}
        certificate_auth: {type: boolean, description: Whether a client certificate identifies the user.}
        user: {type: [string, "null"], description: Null for an unauthenticated client.}
        writable: {type: boolean, description: Whether the API accepts changes. ACLs may still deny them.}

    Skip:
      allOf:
        - {$ref: "#/components/schemas/PartitionName"}
        - type: object
          required: [committed_offset, resume_offset, offset, already_skipped, earlier_records, uncommitted_records]
          properties:
            committed_offset: {type: [integer, "null"]}
            resume_offset: {type: integer}
            offset: {type: integer}
            already_skipped: {type: boolean, description: "The group was already past the record, so nothing changes."}
            earlier_records: {type: integer, description: "The unconsumed records before the record, which are skipped too."}
            uncommitted_records: {type: integer}

    Subject:
      type: object
      required: [subject]
      properties:
        subject: {type: string}

    SubjectVersion:
      allOf:
        - {$ref: "#/components/schemas/Subject"}
        - type: object
          required: [version, id, type, schema, references, versions, compatibility]
          properties:
            version: {type: integer}
            id: {type: integer}
            type: {type: string, description: "`AVRO`, `JSON` or `PROTOBUF`."}
            schema: {type: string}
            references:
              type: array
              items:
                type: object
                required: [name, subject, version]
                properties:
                  name: {type: string}
                  subject: {type: string}
                  version: {type: integer}
            versions: {type: array, items: {type: integer}, description: All versions of the subject that are not deleted.}
            compatibility: {type: string}

    TierBroker:
      allOf:
        - {$ref: "#/components/schemas/TierUsage"}
        - type: object
          required:
            [id, url, suspended, is_read_only, is_starting, overdue_backup, missing_upload, unavailable, waiting, topics,
             failed_reads, last_error, transport]
          properties:
            id: {type: integer}
            url: {type: string}
            suspended: {type: [string, "null"], description: The reason why the broker does not write to the bucket.}
            is_read_only: {type: boolean}
            is_starting: {type: boolean}
            overdue_backup: {type: [string, "null"]}
            missing_upload: {type: [string, "null"]}
            unavailable: {type: [string, "null"]}
            waiting: {type: [string, "null"]}
            topics: {type: object, additionalProperties: {$ref: "#/components/schemas/TierUsage"}}
            failed_reads: {type: integer}
            last_error:
              type: [object, "null"]
              required: [time_ms, message]
              properties:
                time_ms: {type: integer}
                message: {type: string}
              description: It remains after the broker has recovered.
            transport:
              type: object
              required: [fallbacks, limited_producers]
              properties:
                fallbacks:
                  type: array
                  items:
                    type: object
                    required: [seconds, cause]
                    properties:
                      seconds: {type: integer}
                      cause: {type: string}
                limited_producers:
                  type: array
                  items:
                    type: object
                    required: [client_id, topic]
                    properties:
                      client_id: {type: string}
                      topic: {type: string}

    TierStatus:
      allOf:
        - {$ref: "#/components/schemas/TierUsage"}
        - type: object
          required: [topics, brokers, disabled_brokers, unreachable_brokers]
          properties:
            topics: {type: object, additionalProperties: {$ref: "#/components/schemas/TierUsage"}}
            brokers: {type: array, items: {$ref: "#/components/schemas/TierBroker"}}
            disabled_brokers: {type: array, items: {type: integer}, description: The brokers without `barnabas.tier.url`.}
            unreachable_brokers: {type: array, items: {type: integer}, description: The brokers that the figures omit.}

    TierUsage:
      type: object
      required: [partitions, remote_bytes, lag_bytes, lag_segments, failing_partitions, waiting_partitions]
      properties:
        partitions: {type: integer}
        remote_bytes: {type: integer, description: The size of the records in the bucket.}
        lag_bytes: {type: integer, description: The size of the sealed segments that are not yet uploaded.}
        lag_segments: {type: integer}
        failing_partitions: {type: integer, description: The partitions whose last upload or compaction failed.}
        waiting_partitions: {type: integer, description: The partitions whose sealed segments are held back without an error.}

    Topic:
      type: object
      required:
        [name, partitions, replication_factor, internal, health, affected_partitions, size_bytes, records, cleanup_policy,
         partial, rate]
      properties:
        name: {type: string}
        partitions: {type: integer}
        replication_factor: {type: integer}
        internal: {type: boolean}
        health: {type: string, enum: [healthy, under_replicated, under_min_isr, offline]}
        affected_partitions:
          type: integer
          description: The number of partitions in the state `health`, or 0 for a healthy topic.
        size_bytes: {type: [integer, "null"], description: The size of the leaders' replicas.}
        records:
          type: [integer, "null"]
          description: The number of offsets, which includes compacted records and transaction markers.
        cleanup_policy: {type: [string, "null"]}
        partial: {type: boolean, description: Whether the size and the record count omit a partition.}
        rate: {oneOf: [{$ref: "#/components/schemas/Traffic"}, {type: "null"}]}

    TopicDescription:
      type: object
      required: [name, id, internal, configs, partitions]
      properties:
        name: {type: string}
        id: {type: [string, "null"]}
        internal: {type: boolean}
        configs:
          type: [object, "null"]
          additionalProperties: {type: [string, "null"]}
          description: The overrides. Null without DescribeConfigs on the topic.
        partitions: {type: array, items: {$ref: "#/components/schemas/Partition"}}
        remote_size_bytes: {type: integer, description: The size of a tiered topic in the bucket.}

    TopicLag:
      type: object
      required: [topic, lag, time_lag_ms, partitions]
      properties:
        topic: {type: string}
        lag: {type: [integer, "null"]}
        time_lag_ms: {type: [integer, "null"]}
        partitions: {type: array, items: {$ref: "#/components/schemas/PartitionLag"}}

    TopicRecord:
      type: object
      required: [partition, offset, timestamp, key, value, headers]
      properties:
        partition: {type: integer}
        offset: {type: integer}
        timestamp: {type: integer}
        key: {oneOf: [{$ref: "#/components/schemas/Payload"}, {type: "null"}]}
        value: {oneOf: [{$ref: "#/components/schemas/Payload"}, {type: "null"}]}
        headers: {type: array, items: {$ref: "#/components/schemas/RecordHeader"}}
        note: {type: string, description: Describes the data that a limit has omitted.}

    Traffic:
      description: Rates per second, unless the field says otherwise.
      type: object
      required: [records_in, bytes_in, bytes_out]
      properties:
        records_in: {type: number}
        bytes_in: {type: number}
        bytes_out: {type: number}

    Transaction:
      type: object
      required: [may_abort, transactional_id, state, producer_id, producer_epoch, timeout_ms, started_ms, partitions]
      properties:
        may_abort: {type: boolean, description: Whether the user has Write on the transactional ID.}
        transactional_id: {type: string}
        state: {type: string}
        producer_id: {type: integer}
        producer_epoch: {type: integer}
        timeout_ms: {type: integer}
        started_ms: {type: [integer, "null"]}
        partitions:
          type: object
          additionalProperties: {type: array, items: {type: integer}}
          description: The partitions by topic.

    User:
      type: object
      required: [name, credentials]
      properties:
        name: {type: string}
        credentials:
          type: array
          items:
            type: object
            required: [mechanism, iterations]
            properties:
              mechanism: {type: string}
              iterations: {type: integer}
