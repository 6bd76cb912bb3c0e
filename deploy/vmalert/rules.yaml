# Recording and alerting rules over spans, for vmalert:
#   vmalert -rule=rules.yaml -datasource.url=http://vtselect:10471 -remoteWrite.url=http://prometheus:9090 \
#     -datasource.bearerTokenFile=query.token -notifier.url=http://alertmanager:9093
# vmalert adds the path /api/v1/write by itself. Prometheus accepts the samples only with --web.enable-remote-write-receiver.
# A span arrives after it ends, so the rules select spans by their end. Otherwise they would miss slow requests and timeouts.
# `_time` only limits how long ago a span may have started. If you change `interval`, also change `now-1m` and the divisor 60.
# Every result column except the labels of `by` becomes a series, so each rule deletes all but one.
groups:
  - name: spans
    type: vlogs
    interval: 1m
    rules:
      - record: vt:requests:rate1m
        expr: '_time:7d end_time_unix_nano:>now-1m end_time_unix_nano:<=now kind:=2 | stats by ("resource_attr:service.name", name) count() as spans | math spans / 60 as value | delete spans | rename "resource_attr:service.name" as service'
      - record: vt:errors:rate1m
        expr: '_time:7d end_time_unix_nano:>now-1m end_time_unix_nano:<=now kind:=2 status_code:=2 | stats by ("resource_attr:service.name", name) count() as spans | math spans / 60 as value | delete spans | rename "resource_attr:service.name" as service'
      - record: vt:duration_seconds:p95
        expr: '_time:7d end_time_unix_nano:>now-1m end_time_unix_nano:<=now kind:=2 | stats by ("resource_attr:service.name", name) quantile(0.95, duration) as nanos | math nanos / 1000000000 as value | delete nanos | rename "resource_attr:service.name" as service'
      - alert: ManyErrors
        expr: '_time:7d end_time_unix_nano:>now-1m end_time_unix_nano:<=now kind:=2 | stats by ("resource_attr:service.name") count() all, count() if (derived:outcome:=failed) failed | math failed / all as share | filter share:>0.05 | delete all, failed | rename "resource_attr:service.name" as service'
        labels: {severity: warning}
        annotations:
          summary: '{{ $value | humanizePercentage }} of the requests to {{ index $labels "service" }} fail. Inspect its error traces.'
  # The limit is in the currency of --prices.config.
  - name: models
    type: vlogs
    interval: 5m
    rules:
      - alert: HighModelCost
        expr: '_time:7d end_time_unix_nano:>now-1h end_time_unix_nano:<=now genai:kind:=model | stats by ("resource_attr:service.name") sum(genai:cost) as cost | filter cost:>10 | rename "resource_attr:service.name" as service'
        labels: {severity: warning}
        annotations:
          summary: 'LLM calls of {{ index $labels "service" }} cost {{ $value | printf "%.2f" }} in the last hour. Check its token usage.'
      - alert: ModelWithoutPrice
        expr: '_time:7d end_time_unix_nano:>now-1h end_time_unix_nano:<=now genai:input_tokens:* -genai:cost:* | stats by ("resource_attr:service.name", genai:model) count() as calls | rename "resource_attr:service.name" as service, genai:model as model'
        labels: {severity: info}
        annotations:
          summary: '{{ index $labels "model" }} has no price, so HighModelCost misses {{ $value }} calls of {{ index $labels "service" }}. Add it to --prices.config.'
      - alert: UnreadableModelCalls
        expr: '_time:7d end_time_unix_nano:>now-1h end_time_unix_nano:<=now genai:unreadable:* | stats by ("resource_attr:service.name", genai:unreadable) count() as calls | rename "resource_attr:service.name" as service, genai:unreadable as reason'
        labels: {severity: info}
        annotations:
          summary: 'Token and cost totals miss {{ $value }} model calls of {{ index $labels "service" }} ({{ index $labels "reason" }}). Search for genai:unreadable:* and check their instrumentation.'
