name: Bug report
description: Barnabas fails, or behaves differently from Apache Kafka.
labels: [bug]
body:
  - type: markdown
    attributes:
      value: >-
        Do not report a vulnerability here, such as a crash that a client can cause. Follow SECURITY.md instead.
        Remove passwords and keys from everything that you paste.
  - type: textarea
    id: problem
    attributes:
      label: What happened, and what did you expect?
      description: If you know how Apache Kafka behaves in this case, include that and its version.
    validations:
      required: true
  - type: textarea
    id: steps
    attributes:
      label: Steps to reproduce
      description: Include the number of nodes and the configs that you have set.
    validations:
      required: true
  - type: input
    id: versions
    attributes:
      label: Versions
      description: The output of `barnabas --version`, the operating system, and the client library with its version.
    validations:
      required: true
  - type: textarea
    id: logs
    attributes:
      label: Logs
      description: The broker's log at the time of the problem, and the output of `barnabas doctor`. You can attach the archive from `barnabas debug-bundle` above instead.
      render: text
