profiles:
  - prefix: s3://lab/in
    tenants: [large, other]
    endpoint: http://storage.invalid
    allow_http: true
    credentials_dir: credentials
  - prefix: s3://partner
    tenants: [large]
    region: eu-west-1
    endpoint: https://storage.invalid
    credentials_dir: credentials
    role_arn: arn:aws:iam::123456789012:role/reader
    external_id: example
    sts_endpoint: https://sts.invalid
    sqs_endpoint: https://sqs.invalid
  - prefix: gs://lab
    tenants: [large]
    endpoint: https://storage.invalid
    ca_file: ca.pem
    worker_identity: true
  - prefix: az://lab@example.blob.core.windows.net
    tenants: [large]
    endpoint: https://storage.invalid
    credentials_dir: credentials
    azure_client_id: client
    azure_tenant_id: tenant
