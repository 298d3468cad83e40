package kafka

import (
	"maps"
	"testing"
)

func TestOlderClusterGetsOnlySettingsThatItKnows(t *testing.T) {
	for value, wantLimit := range map[string]string{"": "1048576", "2000": "2000", "20000000": "8323072"} {
		change := newTopicConfigs()
		err := change.set("flush.ms", "1")
		if err == nil && value != "" {
			err = change.set("max.message.bytes", value)
		}
		if err != nil {
			t.Fatal(err)
		}
		got, err := change.settings(2, 0)
		change.dropStoredConfigs(got)
		want := map[string]string{
			"retention-age": "604800000ms", "retention-bytes": "0", "segment-age": "3600000ms", "segment-bytes": "1073741824", "max-value-bytes": wantLimit,
		}
		if err != nil || !maps.Equal(got, want) {
			t.Errorf("max.message.bytes=%s: got %v, %v", value, got, err)
		}
	}
}
