# SPDX-License-Identifier: Apache-2.0
#
# promtool test rules contrib/prometheus/alerts_test.yml
# These cases cover hosts that Prometheus cannot scrape. The tests of internal/ops/metrics run the
# rules on the metrics of real nodes.
rule_files: [alerts.yml]
tests:
  - name: host a is dead, and later runs behind a partition
    interval: 1m
    input_series:
      - {series: 'up{job="lateral",instance="a"}', values: '0x20 1x20'}
      - {series: 'lateral_healthy{job="lateral",instance="b"}', values: '0x40'}
      - {series: 'lateral_health_problems{job="lateral",instance="b",code="host-missing"}', values: '1x40'}
    promql_expr_test:
      - expr: 'count by (alertname, instance) (ALERTS)'
        eval_time: 15m
        exp_samples: [{labels: '{alertname="LateralDown",instance="a"}', value: 1}]
      - expr: 'count by (alertname, instance) (ALERTS{alertstate="firing"})'
        eval_time: 35m
        exp_samples: [{labels: '{alertname="LateralHostMissing",instance="b"}', value: 1}]

  - name: a host that is not scraped has a problem, and a warning of host a does not hide it
    interval: 1m
    input_series:
      - {series: 'lateral_healthy{job="lateral",instance="a"}', values: '0x20'}
      - {series: 'lateral_health_problems{job="lateral",instance="a",code="no-witness"}', values: '1x20'}
    promql_expr_test:
      - expr: 'count by (alertname, instance) (ALERTS{alertstate="firing"})'
        eval_time: 10m
        exp_samples: [{labels: '{alertname="LateralUnhealthy",instance="a"}', value: 1}]
