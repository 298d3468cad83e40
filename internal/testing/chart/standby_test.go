//go:build chart && linux

package chart

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

const standbyValues = "standby.source=s3://logs/east,standby.keySecret=key,bucket.url=s3://logs/west,bucket.credentialsSecret=keys," +
	"backup.enabled=true,backup.claim=b,monitoring.serviceMonitor=true,monitoring.prometheusRule=true,monitoring.job=eu,"

func TestStandbyHasFirstVolumeToItself(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ set, object, args string }{
		{"follow,standby.followArgs={--partial}", "Deployment/quire-standby", "follow s3://logs/east --http=:4680 --partial"},
		{"promote", "Job/quire-promote", "promote"},
		{"promote,standby.acceptLoss=true", "Job/quire-promote-forced", "promote --accept-loss"},
		{"promote,standby.drill=true", "Job/quire-promote-drill", "promote --drill"},
	} {
		r := render(t, standbyValues+"standby.mode="+c.set)
		pod := field[podSpec](t, r, c.object, "spec", "template", "spec")
		if got, want := strings.Join(pod.Containers[0].Args, " "), "standby "+c.args+" --data=/data/quire"; got != want {
			t.Errorf("%s runs %q, want %q", c.set, got, want)
		}
		if env := fmt.Sprint(pod.Containers[0].Env); !strings.Contains(env, "QUIRE_BACKUP_KEY") || !strings.Contains(env, "CREDENTIALS_FILE") {
			t.Errorf("%s lacks the backup key or the bucket's keys: %s", c.set, env)
		}
		if !slices.ContainsFunc(pod.Volumes, func(v volume) bool { return v.Claim.Name == "data-quire-0" }) ||
			field[string](t, r, "PersistentVolumeClaim/data-quire-0", "metadata", "annotations", "helm.sh/resource-policy") != "keep" {
			t.Errorf("%s does not leave its volume to the first broker: %+v", c.set, pod.Volumes)
		}
		if n := field[int](t, r, "StatefulSet/quire", "spec", "replicas"); n != 0 {
			t.Errorf("%s runs %d brokers", c.set, n)
		}
		for name := range r {
			if name != c.object && (strings.Contains(name, "Job/") || strings.HasPrefix(name, "Deployment/")) {
				t.Errorf("%s also runs %s", c.set, name)
			}
		}
	}
}

// An upgrade with --reuse-values from an older chart has no values under standby.
func TestPromotedReleaseIsOrdinaryCluster(t *testing.T) {
	t.Parallel()
	promoted := run(t, nil, "", template(standbyValues+"standby.mode=,standby.acceptLoss=true")...)
	if diff := cmp.Diff(run(t, nil, "", template(standbyValues+"standby=null")...), promoted); diff != "" {
		t.Error(diff)
	}
}

func TestStandbyIsMonitored(t *testing.T) {
	t.Parallel()
	r := render(t, standbyValues+"standby.mode=follow")
	for label, want := range field[map[string]string](t, r, "ServiceMonitor/quire", "spec", "selector", "matchLabels") {
		if got := field[string](t, r, "Service/quire-standby", "metadata", "labels", label); got != want {
			t.Errorf("the monitor selects %s=%s, but the service has %s", label, want, got)
		}
	}
	for object, want := range map[string]string{
		"ServiceMonitor/quire": "replacement:eu-standby", "PrometheusRule/quire": `absent(up{job="eu-standby"} == 1)`,
	} {
		if got := fmt.Sprint(field[any](t, r, object, "spec")); !strings.Contains(got, want) {
			t.Errorf("%s lacks %s", object, want)
		}
	}
}

func TestInvalidStandbyValuesAreRejected(t *testing.T) {
	t.Parallel()
	for set, want := range map[string]string{
		"standby.mode=lead":                        "mode",
		"standby.mode=follow,standby.source=":      "standby.source must name",
		"standby.mode=follow,restore.enabled=true": "set only one",
	} {
		if _, stderr, err := try(t, nil, "", template(standbyValues+set)...); err == nil || !strings.Contains(stderr, want) {
			t.Errorf("%s: got %v and %q, want an error with %q", set, err, stderr, want)
		}
	}
}
