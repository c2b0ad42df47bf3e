name: Feature request
description: Barnabas lacks something that you need.
labels: [enhancement]
body:
  - type: textarea
    id: task
    attributes:
      label: What are you trying to do?
      description: Describe the task, and how you solve it today.
    validations:
      required: true
  - type: textarea
    id: proposal
    attributes:
      label: Proposal
      description: If Apache Kafka has this feature, name its KIP, API or config key.
