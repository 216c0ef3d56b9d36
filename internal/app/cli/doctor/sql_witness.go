// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"slices"
	"time"

	"lateral/internal/app/console"
	"lateral/internal/base/cache"
	"lateral/internal/ops/doctor"
	"lateral/internal/ops/health"
	"lateral/internal/ops/inspect"
	"lateral/internal/transfer/respclient"
)

// sqlWitness returns the check of the SQL witness. It makes each service log in to the SQL server again, because an
// old connection survives a change of the password.
func (c *Cmd) sqlWitness(running []cache.Status) doctor.Check {
	return doctor.Check{Name: health.CheckSQLWitness, Run: func(ctx context.Context) (out []doctor.Finding) {
		for _, st := range running {
			if st.Order != nil && st.Order.SQLWitness != nil {
				out = append(out, sqlWitnessFindings(&st, c.logInAgain(ctx, st.Service))...)
			}
		}
		return out
	}}
}

// loginPatience is shorter than the default of --timeout, so that the check can still report what the status shows.
const loginPatience = 2 * time.Second

// logInAgain returns the result of a fresh login. Its State is "" if the service cannot be asked.
func (c *Cmd) logInAgain(ctx context.Context, service string) (login cache.SQLWitnessHost) {
	raw, err := (&inspect.Selector{Locator: c.Locator, Service: service}).DialRESP(ctx)
	if err != nil {
		return login
	}
	conn := respclient.New(raw, loginPatience)
	defer conn.Close()
	defer context.AfterFunc(ctx, conn.Close)()
	reply, err := conn.Do("LATERAL.CONFIG", "login", "sql-witness")
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return cache.SQLWitnessHost{State: cache.SQLWitnessUnknown, Problem: "a fresh login has not finished within " + loginPatience.String()}
	}
	_ = json.Unmarshal([]byte(reply.Text), &login) // an error leaves State empty
	return login
}

// sqlWitnessFindings describes the SQL witness of a service, given the result of a fresh login.
func sqlWitnessFindings(st *cache.Status, login cache.SQLWitnessHost) []doctor.Finding {
	w := st.Order.SQLWitness
	failing := func(h cache.SQLWitnessHost) bool { return h.State == cache.SQLWitnessFailing }
	failingHere := func(h cache.SQLWitnessHost) bool { return h.Self && failing(h) }
	switch {
	case login.Problem != "" && !slices.ContainsFunc(w.Hosts, failingHere):
		p := health.Lookup(health.SQLWitnessUnavailable).Describe(health.Problem{Host: st.Host, Service: st.Service, Value: login.Problem})
		if !login.Refused { // the error may pass
			p.Level = health.Warning
		}
		return []doctor.Finding{doctor.FindingOf(p)}
	case slices.ContainsFunc(w.Hosts, failing):
		return nil // the verdict has the error
	}
	f := doctor.Finding{Saw: console.Printable(health.WitnessText(st.Order))}
	if login.State == cache.SQLWitnessReachable {
		f.Details = []string{"a fresh login has succeeded"}
	}
	return []doctor.Finding{f}
}
