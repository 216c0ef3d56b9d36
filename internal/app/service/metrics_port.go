// SPDX-License-Identifier: Apache-2.0

package service

import "net"

// applyMetrics leaves --metrics as HOST:PORT. The port shows no key, so any address may have it without a credential.
func (o *Options) applyMetrics() error {
	if o.Metrics == "" {
		return nil
	}
	list, err := parseAddresses("--metrics", []string{o.Metrics})
	if err != nil {
		return err
	}
	a := o.finalizeAddresses(list, true)[0]
	o.Metrics = a.target
	return o.checkAddress(a)
}

// listenMetrics returns nil without --metrics.
func (o *Options) listenMetrics(from inheritedListeners) (net.Listener, error) {
	if o.Metrics == "" {
		return nil, nil
	}
	ln, err := from.listen(o.Metrics, func(addr string) (net.Listener, error) { return net.Listen("tcp", addr) })
	if err != nil {
		a := address{origin: "--metrics", target: o.Metrics, network: "tcp"}
		return nil, listenProblem(a, err, "scrapes and probes would fail", "--metrics")
	}
	return ln, nil
}
