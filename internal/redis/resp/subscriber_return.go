// SPDX-License-Identifier: Apache-2.0

package resp

// A placement says whether a client uses this host only because its own host was away.
type placement uint8

const (
	placementUnknown placement = iota // returnSubscribers has not seen the client yet
	// placedByChoice means that the client runs on this host, or came although its own host was serving.
	placedByChoice
	// placedForLackOfHome means that no stable host ran on the client's machine when it connected.
	placedForLackOfHome
)

// returnSubscribers disconnects the subscribers that have failed over to this host, once their own host
// is stable again. They then look up their master, and subscribe there. A subscriber sends nothing, so
// if it stayed, it would never notice the death of this machine. Redis Sentinel likewise disconnects
// the clients of a master that it demotes.
//
// A subscriber that reconnects to this host has chosen it, and is not disconnected again.
func returnSubscribers(s *Server, clients []*client) {
	if s.config.Hosts == nil {
		return
	}
	hosts, _ := s.config.Hosts.Map()
	if !hosts.AnyServes() {
		return
	}
	returned := 0
	for _, c := range clients {
		mayReturn := c.placement == placedForLackOfHome && c.subscribed.Load()
		if c.placement != placementUnknown && !mayReturn {
			continue
		}
		if c.placement == placementUnknown {
			noteIfMaster(c)
		}
		home, stable := hosts.StableHome(topologyClient(c))
		if !stable {
			c.placement = placedForLackOfHome
			continue
		}
		c.placement = placedByChoice
		if mayReturn && !home.Self {
			closeAtOnce(c.conn)
			returned++
		}
	}
	if returned > 0 {
		s.log.Info("subscribers are disconnected, so that they return to their own host", "subscribers", returned)
	}
}
