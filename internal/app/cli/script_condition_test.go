// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"fmt"
	"os"

	"lateral/internal/base/cache"
	"lateral/internal/ops/health"
)

// addStrayKeyCondition adds a made-up health condition, so that testdata/condition.txtar can check that a new
// condition reaches the outputs.
func addStrayKeyCondition() {
	if os.Getenv("STRAY_KEY_CONDITION") == "" {
		return
	}
	health.Conditions = append(health.Conditions, &health.Condition{
		Code: "stray-key", Level: health.Failure, Topic: health.TopicLoss, Headline: "Stray key",
		Unready: cache.ReasonRegion, Fault: true,
		Sentence: "{node} has {value} stray key",
		Why:      "it is a test",
		Remedy:   "empty {subject}",
		Find: health.EachRegion(func(r *cache.RegionStatus, report func(health.Problem)) {
			if r.Elements > 0 {
				report(health.Problem{Value: fmt.Sprint(r.Elements)})
			}
		}),
	})
}
