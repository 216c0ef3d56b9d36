// SPDX-License-Identifier: Apache-2.0

// Package containers tests the container image, the Compose and Kubernetes files, and the Helm
// chart. Pods run as processes in namespaces. Most tests need Linux, root and LATERAL_FULL=1.
package containers
