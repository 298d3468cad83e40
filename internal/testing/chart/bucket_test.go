//go:build chart && linux

package chart

import (
	"slices"
	"strings"
	"testing"
)

type bucketPod struct {
	Containers []struct {
		Args         []string
		Env          []struct{ Name, Value string }
		VolumeMounts []struct{ Name string } `yaml:"volumeMounts"`
	}
	Volumes []struct{ Name string }
}

func TestBucketReachesBrokersAndJobs(t *testing.T) {
	t.Parallel()
	const bucket = "bucket.url=s3://logs/a,bucket.endpoint=https://store.example,bucket.credentialsSecret=keys,"
	pod := []string{"spec", "template", "spec"}
	for _, c := range []struct {
		set, object, args string
		path              []string
	}{
		{"settings.bucket-grace=48h", "StatefulSet/quire", "serve", pod},
		{
			"backup.enabled=true,backup.url=s3://backups/a", "CronJob/quire-backup", "backup create s3://backups/a --keep=14 --rate=32MiB",
			append([]string{"spec", "jobTemplate"}, pod...),
		},
		{"restore.enabled=true,restore.url=s3://backups/a", "Job/quire-restore", "backup restore s3://backups/a --data=/data/quire", pod},
		{
			"restore.enabled=true,restore.fromBucket=true,restore.backup=m", "Job/quire-restore",
			"bucket recover --no-start --bucket=s3://logs/a --data=/data/quire --manifest=m", pod,
		},
	} {
		got := field[bucketPod](t, render(t, bucket+c.set), c.object, c.path...)
		container, keys := got.Containers[0], struct{ Name string }{"bucket"}
		if args := strings.Join(container.Args, " "); args != c.args {
			t.Errorf("%s runs %q, want %q", c.set, args, c.args)
		}
		if !slices.Contains(container.Env, struct{ Name, Value string }{"QUIRE_BUCKET_ENDPOINT", "https://store.example"}) ||
			!slices.Contains(container.VolumeMounts, keys) || !slices.Contains(got.Volumes, keys) {
			t.Errorf("%s lacks the endpoint or the keys: %+v", c.set, got)
		}
	}
	render(t, "bucket.url=s3://logs,bucket.useRole=true,serviceAccountName=quire,backup.enabled=true,backup.url=s3://backups")
}

func TestInvalidBucketValuesAreRejected(t *testing.T) {
	t.Parallel()
	for set, want := range map[string]string{
		"bucket.url=s3://logs":                         "needs bucket.credentialsSecret or bucket.useRole",
		"settings.bucket=s3://logs":                    "use the values under bucket",
		"bucket.url=logs,bucket.useRole=true":          "url",
		"restore.enabled=true,restore.fromBucket=true": "restore.fromBucket needs bucket.url",
	} {
		if _, stderr, err := try(t, nil, "", template(set)...); err == nil || !strings.Contains(stderr, want) {
			t.Errorf("%s: got %v and %q, want an error with %q", set, err, stderr, want)
		}
	}
}
