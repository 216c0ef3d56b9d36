// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package containers

import (
	"slices"
	"strings"
	"testing"
)

// withoutVolumes runs a test on three data pods, and on two with a witness, none of which claims a volume.
func withoutVolumes(t *testing.T, test func(t *testing.T, in *installation)) {
	t.Parallel()
	needHelm(t)
	for _, values := range []string{"three", "witness"} {
		t.Run(values, func(t *testing.T) {
			t.Parallel()
			in := install(t, values, "--set persistence.enabled=false")
			if i := slices.IndexFunc(in.pods, func(p *statefulPod) bool { return !p.hasEmptyDir }); i >= 0 {
				t.Fatalf("%s claims a volume", in.pods[i].name)
			}
			in.start(in.pods...)
			in.increment(nil)
			for _, witness := range in.pods[len(in.served):] {
				in.checkOptions(witness)
			}
			test(t, in)
		})
	}
}

// replace starts new pods, and waits only for their probes, as Kubernetes does before it replaces the next pod.
func (in *installation) replace(pods ...*statefulPod) {
	in.t.Helper()
	in.run(pods...)
	for _, p := range pods {
		p.awaitProbes()
	}
}

// Without volumes, no write is lost while the pods are replaced one at a time, whether they stop or their
// machines fail.
func TestChartWithoutVolumesKeepsDataThroughReplacements(t *testing.T) {
	withoutVolumes(t, func(t *testing.T, in *installation) {
		// In an upgrade, the witness is replaced together with the first data pod.
		together := slices.Clone(in.pods[len(in.served):])
		for _, p := range slices.Backward(in.served) {
			together = append(together, p)
			in.delete(together...)
			in.increment(p)
			in.replace(together...)
			together = nil
		}
		in.start()

		for _, p := range in.pods {
			in.lose(p)
			in.increment(p)
			in.replace(p)
		}
		in.increment(nil)
	})
}

// If all pods are replaced at once, the new pods form one empty cluster by themselves, and no pod serves before
// all of them run.
func TestChartWithoutVolumesAfterTheLossOfAllPods(t *testing.T) {
	withoutVolumes(t, func(t *testing.T, in *installation) {
		if status, want := in.pods[0].retry("status"), "It does not survive a restart of all hosts"; !strings.Contains(status, want) {
			t.Errorf("status = %s, want it to say %q", status, want)
		}
		in.delete(in.pods...)
		in.run(in.pods[:2]...)
		in.awaitReason(in.pods[0], "waiting for 1 of the 3 hosts")
		in.start(in.pods[2])
		in.count = 0
		in.increment(nil)
	})
}

// If two of three pods are lost at once, the cluster recovers after a takeover, with the
// data of the third pod.
func TestChartWithoutVolumesAfterTheLossOfTwoPods(t *testing.T) {
	withoutVolumes(t, func(t *testing.T, in *installation) {
		for _, p := range in.pods[1:] {
			in.lose(p)
		}
		in.run(in.pods[1:]...)
		in.pods[0].retry("takeover", "--yes")
		for _, p := range in.pods[1:] {
			p.awaitProbes()
		}
		in.increment(nil)
	})
}

// If all data pods are replaced at once, the new pods start an empty cluster, even if a witness remembers the old pods.
func TestChartWithoutVolumesAfterTheLossOfAllDataPods(t *testing.T) {
	withoutVolumes(t, func(t *testing.T, in *installation) {
		in.delete(in.served...)
		in.start(in.served...)
		in.count = 0
		in.increment(nil)
	})
}
