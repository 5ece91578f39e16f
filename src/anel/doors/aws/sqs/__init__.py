"""SQS: standard and FIFO queues, each in one partition (docs/design/aws.md#queues).

A purge starts a new generation, whose old rows are deleted one by one, because due indexes ignore
range tombstones. A restore of the whole ring can free a message's number, so a receipt counts only
if its timestamp lies between that message's first and latest delivery. The list of queues is no
sorted index, since every ListQueues would then ask all nodes.
"""
