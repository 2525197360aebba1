# Rules for Prometheus's JMX exporter in a broker (docs/guides/monitoring.md).
# It reads only these MBeans, so the number of series does not grow with topics and partitions.
includeObjectNames:
  - "kafka.server:type=BrokerTopicMetrics,name=*"
  - "kafka.network:type=RequestMetrics,name=TotalTimeMs,request=Produce"
  - "kafka.network:type=RequestMetrics,name=TotalTimeMs,request=FetchConsumer"
  - "kafka.network:type=RequestMetrics,name=ErrorsPerSec,request=Produce,error=*"
  - "kafka.network:type=RequestMetrics,name=ErrorsPerSec,request=Fetch,error=*"
lowercaseOutputName: true
rules:
  - pattern: 'kafka.server<type=BrokerTopicMetrics, name=(Bytes|Messages)(In|Out)PerSec><>Count'
    name: kafka_server_$1_$2_total
    type: COUNTER
  - pattern: 'kafka.server<type=BrokerTopicMetrics, name=ReplicationBytes(In|Out)PerSec><>Count'
    name: kafka_server_replication_bytes_$1_total
    type: COUNTER
  - pattern: 'kafka.network<type=RequestMetrics, name=ErrorsPerSec, request=(\w+), error=(\w+)><>Count'
    name: kafka_server_results_total
    labels: {request: "$1", error: "$2"}
    type: COUNTER
  - pattern: 'kafka.network<type=RequestMetrics, name=TotalTimeMs, request=(Produce|Fetch)\w*><>Count'
    name: kafka_server_requests_total
    labels: {request: "$1"}
    type: COUNTER
  - pattern: 'kafka.network<type=RequestMetrics, name=TotalTimeMs, request=(Produce|Fetch)\w*><>99thPercentile'
    name: kafka_server_request_p99_seconds
    labels: {request: "$1"}
    valueFactor: 0.001
    type: GAUGE
