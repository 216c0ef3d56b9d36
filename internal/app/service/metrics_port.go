// SPDX-License-Identifier: Apache-2.0

package service

import "net"

// applyMetrics normalizes --metrics to HOST:PORT. The port exposes no keys, so it may listen on any
// address without a token.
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

// listenMetrics opens the listener for --metrics, or returns nil if the flag is not set.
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
