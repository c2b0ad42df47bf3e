name: Question
description: You need help, or the documentation does not answer your question.
labels: [question]
body:
  - type: textarea
    id: question
    attributes:
      label: What are you trying to do, and where are you stuck?
      description: Name the pages that you have read, so that we can improve them. Remove passwords and keys from everything that you paste.
    validations:
      required: true
