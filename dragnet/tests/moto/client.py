"""Runs one step of the event tests against a local server: client.py ENDPOINT KEY_ID SECRET STEP."""

import sys

import boto3

endpoint, key_id, secret, step = sys.argv[1:]
session = boto3.Session(aws_access_key_id=key_id, aws_secret_access_key=secret, region_name="us-east-1")
s3 = session.client("s3", endpoint_url=endpoint)
sqs = session.client("sqs", endpoint_url=endpoint)

if step == "create":
    url = sqs.create_queue(QueueName="events")["QueueUrl"]
    arn = sqs.get_queue_attributes(QueueUrl=url, AttributeNames=["QueueArn"])["Attributes"]["QueueArn"]
    queues = [{"QueueArn": arn, "Events": ["s3:ObjectCreated:*", "s3:ObjectRemoved:*"]}]
    s3.create_bucket(Bucket="samples")
    s3.put_bucket_notification_configuration(
        Bucket="samples", NotificationConfiguration={"QueueConfigurations": queues}
    )
    print(url)
elif step == "upload":
    s3.put_object(Bucket="samples", Key="inbox/outside-the-prefix", Body=b"needle")
    s3.put_object(Bucket="samples", Key="in/a b+c é.exe", Body=b"needle")
    s3.put_object(Bucket="samples", Key="in/overwritten", Body=b"hay")
    s3.put_object(Bucket="samples", Key="in/100%25/deleted", Body=b"hay")
elif step == "change":
    s3.put_object(Bucket="samples", Key="in/overwritten", Body=b"a needle")
    s3.delete_object(Bucket="samples", Key="in/100%25/deleted")
elif step == "count":
    url = sqs.get_queue_url(QueueName="events")["QueueUrl"]
    names = ["ApproximateNumberOfMessages", "ApproximateNumberOfMessagesNotVisible"]
    print(sum(map(int, sqs.get_queue_attributes(QueueUrl=url, AttributeNames=names)["Attributes"].values())))
else:
    sys.exit(f"unknown step {step}")
