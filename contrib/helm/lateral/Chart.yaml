# SPDX-License-Identifier: Apache-2.0
apiVersion: v2
name: lateral
description: One Redis on three pods, or on two and a witness, behind one Service
type: application
# A release sets both versions from its tag.
version: 0.1.0
appVersion: 0.1.0
kubeVersion: ">=1.30.0-0" # for a preStop hook that sleeps without a shell
keywords: [redis, cache, sessions]
