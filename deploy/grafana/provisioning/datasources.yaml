# Grafana reads this from /etc/grafana/provisioning/datasources. The host names are those of deploy/compose. `$$` is an escaped `$`.
# /etc/vt/query/token holds the query token, or the token of a user.
apiVersion: 1
datasources:
  - name: Traces
    uid: vt
    type: jaeger
    access: proxy
    url: http://vtselect:10471/select/jaeger
    secureJsonData: {httpHeaderValue1: 'Bearer $__file{/etc/vt/query/token}'}
    jsonData:
      httpHeaderName1: Authorization
      nodeGraph: {enabled: true}
      # Links from a span to its service's metrics, and to the rules of deploy/vmalert.
      tracesToMetrics:
        datasourceUid: metrics
        spanStartTimeShift: -10m
        spanEndTimeShift: 10m
        tags: [{key: service.name, value: service}]
        queries:
          - {name: Requests, query: 'sum by (service) (vt:requests:rate1m{$$__tags})'}
          - {name: 95th percentile, query: 'max by (service) (vt:duration_seconds:p95{$$__tags})'}
      # From a span to its logs: with VictoriaLogs or Loki (uid `logs`), see below.
      # tracesToLogsV2:
      #   datasourceUid: logs
      #   spanStartTimeShift: -10m
      #   spanEndTimeShift: 10m
      #   filterByTraceID: true
      #   customQuery: true
      #   query: 'trace_id:"$${__trace.traceId}"'          # VictoriaLogs
      #   # query: '{service_name="$${__span.tags["service.name"]}"} | trace_id="$${__trace.traceId}"'   # Loki

  # The same traces with TraceQL, Traces Drilldown, and dashboards/vt-traces.json.
  - name: Traces with TraceQL
    uid: tempo
    type: tempo
    access: proxy
    url: http://vtselect:10471/select/tempo
    secureJsonData: {httpHeaderValue1: 'Bearer $__file{/etc/vt/query/token}'}
    jsonData:
      httpHeaderName1: Authorization
      nodeGraph: {enabled: true}
      serviceMap: {datasourceUid: spans}
      # Streams results while a search is running.
      streamingEnabled: {search: true, metrics: true}
      tracesToMetrics:
        datasourceUid: metrics
        spanStartTimeShift: -10m
        spanEndTimeShift: 10m
        tags: [{key: service.name, value: service}]
        queries:
          - {name: Requests, query: 'sum by (service) (vt:requests:rate1m{$$__tags})'}
          - {name: 95th percentile, query: 'max by (service) (vt:duration_seconds:p95{$$__tags})'}
      # Grafana offers it once there is a data source with this uid: see below.
      tracesToLogsV2:
        datasourceUid: logs
        spanStartTimeShift: -10m
        spanEndTimeShift: 10m
        filterByTraceID: true
        customQuery: true
        query: 'trace_id:"$${__trace.traceId}"'          # VictoriaLogs
        # query: '{service_name="$${__span.tags["service.name"]}"} | trace_id="$${__trace.traceId}"'   # Loki

  # Rates, errors, durations and the service graph by PromQL over the spans themselves, and dashboards/vt-red.json, vt-slo.json and vt-genai.json.
  - name: Spans
    uid: spans
    type: prometheus
    access: proxy
    url: http://vtselect:10471/select/prometheus
    secureJsonData: {httpHeaderValue1: 'Bearer $__file{/etc/vt/query/token}'}
    jsonData:
      httpHeaderName1: Authorization
      httpMethod: POST
      # The minimum step. It makes steps and $__rate_interval whole minutes, which are the cheapest for vt.
      timeInterval: 1m
      exemplarTraceIdDestinations: [{name: traceID, datasourceUid: tempo}]

  - name: Metrics
    uid: metrics
    type: prometheus
    access: proxy
    url: http://prometheus:9090
    isDefault: true
    jsonData:
      exemplarTraceIdDestinations: [{name: trace_id, datasourceUid: vt}]

  # From a log line to its trace: a data source for logs with a derived field. Uncomment the one that you use.
  # - name: Logs
  #   uid: logs
  #   type: victoriametrics-logs-datasource
  #   access: proxy
  #   url: http://victorialogs:9428
  #   jsonData:
  #     derivedFields:
  #       - {name: trace_id, matcherRegex: '"trace_id":\s*"([a-f0-9]{32})"', url: '$${__value.raw}', datasourceUid: vt}
  # - name: Logs
  #   uid: logs
  #   type: loki
  #   access: proxy
  #   url: http://loki:3100
  #   jsonData:
  #     derivedFields:
  #       # `label` matches structured metadata; a regular expression matches the line, as above.
  #       - {name: trace_id, matcherType: label, matcherRegex: trace_id, url: '$${__value.raw}', datasourceUid: vt}
