groups:
  - name: alerting
    type: vlogs
    interval: 5m
    rules:
      - alert: BusyOperation
        expr: 'span_id:* | stats by (name) count() as spans | filter spans:>75'
        annotations:
          description: "{{ $labels.name }} has {{ $value }} spans"
      - alert: BusyOperationInOwnRange
        expr: '_time: 10m | span_id:* | stats by (name) count() as spans | filter spans:>100'
      - alert: Failures
        expr: 'status_code:=2 | stats by ("resource_attr:service.name") count() as failed, row_max(duration, trace_id, name) as slowest'
        annotations:
          example: "{{ $labels.slowest }}"
      - alert: SlowestOperations
        expr: 'span_id:* | stats by (name) max(duration) as longest | sort by (longest desc) | limit 2'
      - alert: AnyFailure
        expr: 'span_id:* | stats by (kind) max(status_code) as worst | filter worst:=2 | limit 100'
