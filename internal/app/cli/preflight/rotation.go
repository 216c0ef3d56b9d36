// SPDX-License-Identifier: Apache-2.0

package preflight

import (
	"lateral/internal/app/service"
	"lateral/internal/base/ccf"
	"lateral/internal/cluster/secret"
)

// RotatedSecrets returns the secrets that an endpoint of the stopped services would start with.
// These differ from the configured secrets if a service's state directory records a rotation.
func RotatedSecrets(services []ccf.Service, endpoint string, configured []secret.Secret) []secret.Secret {
	for _, s := range services {
		configured = (&service.Options{Service: s.Name}).RotatedSecrets(endpoint, configured)
	}
	return configured
}
