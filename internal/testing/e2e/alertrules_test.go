//go:build ci && monitoring

package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// ruleCase is a situation in synthetic series, and the alerts that fire after the given number of minutes.
type ruleCase struct {
	name    string
	minutes int
	// series maps a series to its first value, optionally followed by "+" and its increase per minute.
	series map[string]string
	firing string
}

var ruleCases = []ruleCase{
	{"all brokers down", 2, map[string]string{`up{}`: "0"}, "QuireIsDown QuireAllNodesAreDown"},
	{"dead node", 3, map[string]string{`quire_node_alive{node="b"}`: "0", `quire_control_plane_has_leader{}`: "1"}, "QuireNodeIsDead"},
	{"hung disk", 3, map[string]string{
		`quire_node_alive{node="a"}`: "0", `quire_control_plane_has_leader{}`: "1",
		`quire_node_fault{node="a",cause="disk_stalled"}`: "1", `quire_commit_pending_seconds{}`: "5+60",
	}, "QuireNodeIsFaulty QuireDiskIsStalled"},
	{"no quorum", 20, map[string]string{
		`quire_node_alive{node="b"}`: "0", `quire_control_plane_has_leader{}`: "0", `quire_vnodes_leaderless{}`: "1",
		`quire_ranges_leaderless{}`: "1", `quire_measurement_complete{source="readers"}`: "0",
	}, "QuireHasNoLeader QuireRangesAreUnavailable"},
	{"one isolated broker", 20, map[string]string{
		`quire_node_alive{node="b"}`: "0", `quire_control_plane_has_leader{}`: "0",
		`quire_vnodes_leaderless{}`: "1", `quire_vnodes_leaderless{instance="b"}`: "0",
		`quire_ranges_leaderless{}`: "1", `quire_ranges_leaderless{instance="b"}`: "0",
	}, ""},
	{"missing replicas", 20, map[string]string{
		`quire_ranges_under_replicated{}`: "0", `quire_segments_under_replicated{}`: "1",
		`quire_missing_copies{}`: "1", `quire_missing_copies_bytes{}`: "100",
	}, "QuireRangesAreUnderReplicated QuireLacksCopies"},
	{"failing writes", 10, map[string]string{`quire_produce_errors_total{}`: "0+1"}, "QuireRefusesAppends"},
	{"two clusters", 2, map[string]string{`quire_peer_foreign_cluster_total{}`: "0+1"}, "QuireHasTwoClusters"},
	{"full disk", 6, map[string]string{
		`quire_disk_free_bytes{}`: "1", `quire_disk_size_bytes{}`: "100", `quire_disk_full{}`: "1",
	}, "QuireDiskFillsUp QuireDiskIsFull"},
	{"slow disk", 15, map[string]string{
		`quire_commit_round_seconds_bucket{le="0.25"}`: "0", `quire_commit_round_seconds_bucket{le="1"}`: "0+60",
		`quire_commit_round_seconds_bucket{le="+Inf"}`: "0+60",
	}, "QuireDiskIsSlow"},
	{"damage found by reads", 2, map[string]string{
		`quire_damaged_segments_total{}`: "0+1", `quire_scrub_damage_total{}`: "0",
	}, "QuireDataIsDamaged"},
	{"failing bucket", 20, map[string]string{
		`quire_bucket_healthy{}`: "0", `quire_upload_backlog_age_seconds{}`: "7300+60", `quire_upload_backlog_bytes{}`: "100+1",
		`quire_recovery_manifest_failures{}`: "1+1",
	}, "QuireBucketIsFailing QuireUploadsFallBehind QuireRecoveryManifestIsFailing"},
	{"old recovery point", 20, map[string]string{
		`quire_recovery_point_age_seconds{}`: "30+60", `quire_recovery_interval_seconds{}`: "60",
	}, "QuireRecoveryPointIsOld"},
	{"current standby", 20, map[string]string{`up{job="quire-standby"}`: "1", `quire_standby_lag_seconds{}`: "70"}, ""},
	{"lagging standby", 12, map[string]string{`quire_standby_lag_seconds{}`: "2+60"}, "QuireStandbyFallsBehind"},
	{"stopped standby", 6, map[string]string{`up{job="quire-standby"}`: "0"}, "QuireStandbyIsDown"},
	{"delayed erasure", 20, map[string]string{`quire_erasure_delayed{}`: "1"}, "QuireErasureIsDelayed"},
	{"hourly recovery manifests", 60, map[string]string{
		`quire_recovery_point_age_seconds{}`: "30+60", `quire_recovery_interval_seconds{}`: "3600",
	}, ""},
	{"no recovery manifests", 20, map[string]string{`quire_recovery_point_age_seconds{}`: "0", `quire_recovery_interval_seconds{}`: "0"}, ""},
	{"tampered bucket", 2, map[string]string{
		`quire_bucket_contested{}`: "1", `quire_bucket_damaged_objects_total{}`: "0+1",
	}, "QuireBucketIsContested QuireObjectIsDamaged"},
	{"full tenant", 6, map[string]string{
		`quire_tenant_storage_bytes{tenant="t"}`: "95", `quire_tenant_storage_quota_bytes{tenant="t"}`: "100",
	}, "QuireTenantNearsQuota"},
	{"backup of yesterday", 25 * 60, map[string]string{`quire_last_backup_timestamp_seconds{}`: "1"}, ""},
	{"missed backup", 27 * 60, map[string]string{`quire_last_backup_timestamp_seconds{}`: "1"}, "QuireBackupIsOld"},
	{"forgotten for two days", 49 * 60, map[string]string{
		`quire_last_backup_timestamp_seconds{}`: "0", `quire_insecure{}`: "1", `quire_queue_paused{queue="q"}`: "1",
	}, "QuireHasNoBackup QuireIsOpen QuireReaderIsPaused"},
	{"stopped readers", 20, stoppedReaders("0"), "QuireGroupIsStalled QuireQueueIsStalled QuireGroupFallsBehind QuireQueueFallsBehind"},
	{"paused readers", 20, stoppedReaders("1"), ""},
	{"jobs for next week", 40, queueJobs("delayed", "20000+100", "0"), ""},
	{"many retries", 40, queueJobs("retrying", "20000+100", "0"), ""},
	{"overdue jobs", 12, queueJobs("ready", "5", "0+60"), "QuireQueueIsStalled"},
	{"growing backlog of one key", 20, queueJobs("blocked", "20000+100", "1"), "QuireQueueFallsBehind"},
	{"stuck transaction", 2, map[string]string{`quire_transaction_oldest_seconds{}`: "90+60"}, "QuireTransactionsAreStuck"},
	{"Flink checkpoint of four minutes", 3, map[string]string{
		`quire_kafka_slow_transaction_age_seconds{state="open"}`: "60+60", `quire_kafka_aborts_fill_ratio{}`: "0.2",
	}, ""},
	{"abandoned Kafka transaction", 5, map[string]string{
		`quire_kafka_slow_transaction_age_seconds{state="open"}`: "60+60", `quire_kafka_aborts_fill_ratio{}`: "0.9",
	}, "QuireKafkaTransactionIsOpen QuireKafkaAbortsPileUp"},
	{"missing marker", 6, map[string]string{`quire_kafka_slow_transaction_age_seconds{state="committing"}`: "30+60"}, "QuireKafkaTransactionIsStuck"},
	{"backlog within retention", 3, map[string]string{
		`quire_queue_retention_used_ratio{queue="q"}`: "0.7", `quire_queue_missed_records{queue="q",cause="retention"}`: "0",
	}, ""},
	{"paused queue near retention", 3, map[string]string{
		`quire_queue_retention_used_ratio{queue="q"}`: "0.8", `quire_queue_paused{queue="q"}`: "1",
	}, "QuireRetentionNearsBacklog"},
	{"deleted jobs", 3, map[string]string{`quire_queue_missed_records{queue="q",cause="retention"}`: "20"}, "QuireBacklogWasDeleted"},
	{"overtaken group", 3, map[string]string{
		`quire_group_retention_used_ratio{group="g"}`: "1", `quire_group_missed_records{group="g",cause="retention"}`: "1+1",
	}, "QuireRetentionNearsBacklog QuireBacklogWasDeleted"},
	{"compacted changes", 3, map[string]string{`quire_queue_missed_records{queue="q",cause="compaction"}`: "5"}, "QuireChangesWereCompacted"},
	{"dead letters", 1, map[string]string{`quire_queue_dead_letters{queue="q"}`: "1"}, "QuireHasDeadLetters"},
	{"wrong clock", 3, map[string]string{`quire_clock_offset_seconds{}`: "-60"}, "QuireClockIsOff"},
	{"expiring certificate", 1, map[string]string{`quire_certificate_expiry_timestamp_seconds{}`: "86400"}, "QuireCertificateEnds"},
	{"many keys", 6, map[string]string{`quire_key_index_fill_ratio{}`: "0.81"}, "QuireKeyMemoryFillsUp"},
	{"many producers", 3, map[string]string{`quire_limit_hits_total{limit="producers"}`: "0+1"}, "QuireRejectsProducers"},
	{"many transactional IDs", 3, map[string]string{`quire_limit_hits_total{limit="kafka_transactional_ids"}`: "0+1"}, "QuireLimitsKafkaTransactions"},
	{"many Kafka groups", 20, map[string]string{
		`quire_limit_hits_total{limit="kafka_group_memory"}`: "0+1", `quire_kafka_groups_unmeasured{}`: "1",
	}, "QuireLimitsKafkaGroups QuireMetricsAreIncomplete"},
	{"limits", 20, map[string]string{
		`quire_vnode_snapshot_bytes{}`: "60", `quire_vnode_snapshot_limit_bytes{}`: "100",
		`quire_limit_hits_total{limit="message_ids"}`: "0+1", `quire_readers_unmeasured{}`: "1",
	}, "QuireVnodeIsTooLarge QuireDropsMessageIDs QuireMetricsAreIncomplete"},
}

func stoppedReaders(paused string) map[string]string {
	return map[string]string{
		`quire_group_paused{group="g"}`: paused, `quire_group_lag_records{group="g"}`: "20000+1",
		`quire_queue_paused{queue="q"}`: paused, `quire_queue_ready_records{queue="q"}`: "20000+1", `quire_queue_blocked_records{queue="q"}`: "0",
		`quire_group_oldest_record_age_seconds{group="g"}`: "0+60", `quire_queue_oldest_record_age_seconds{queue="q"}`: "0+60",
	}
}

// queueJobs returns the series of a queue whose jobs are all of one kind.
func queueJobs(kind, count, age string) map[string]string {
	series := map[string]string{`quire_queue_oldest_record_age_seconds{queue="q"}`: age}
	for name, values := range map[string]string{"unsettled": count, "ready": "0", "blocked": "0", "delayed": "0", "retrying": "0"} {
		if name == kind {
			values = count
		}
		series["quire_queue_"+name+`_records{queue="q"}`] = values
	}
	return series
}

// promtoolTest returns the case in the format of `promtool test rules`. Series come from instance "a" by default.
func (c *ruleCase) promtoolTest() map[string]any {
	var input, want []map[string]any
	for name, values := range c.series {
		target := "{"
		if !strings.Contains(name, "job=") {
			target += `job="quire",`
		}
		if !strings.Contains(name, "instance=") {
			target += `instance="a",`
		}
		if !strings.Contains(values, "+") {
			values += "+0"
		}
		input = append(input, map[string]any{"series": strings.Replace(name, "{", target, 1), "values": fmt.Sprint(values, "x", c.minutes)})
	}
	for name := range strings.FieldsSeq(c.firing) {
		want = append(want, map[string]any{"labels": fmt.Sprintf("{alertname=%q}", name), "value": 1})
	}
	return map[string]any{"name": c.name, "interval": "1m", "input_series": input, "promql_expr_test": []map[string]any{{
		"expr": `count by (alertname) (ALERTS{alertstate="firing"})`, "eval_time": fmt.Sprint(c.minutes, "m"), "exp_samples": want,
	}}}
}

// The rules are evaluated with their real durations, which covers the alerts that take too long to cause in a cluster.
func TestMonitoringRulesFireOnSyntheticSeries(t *testing.T) {
	rules := packagedFile(t, "alerts.yaml")
	byInterval := map[string][]map[string]any{}
	covered := map[string]bool{}
	for _, c := range ruleCases {
		interval := "1m"
		if c.minutes > 60 {
			interval = "30m" // thousands of evaluations would be slow
		}
		byInterval[interval] = append(byInterval[interval], c.promtoolTest())
		for name := range strings.FieldsSeq(c.firing) {
			covered[name] = true
		}
	}
	for _, m := range regexp.MustCompile(`alert: (\w+)`).FindAllStringSubmatch(string(rules), -1) {
		if !covered[m[1]] {
			t.Errorf("no case in ruleCases raises %s", m[1])
		}
	}
	for interval, tests := range byInterval {
		runPromtool(t, rules, interval, tests)
	}
}

func runPromtool(t *testing.T, rules []byte, evaluationInterval string, tests []map[string]any) {
	t.Helper()
	suite, err := json.Marshal(map[string]any{"rule_files": []string{"alerts.yaml"}, "evaluation_interval": evaluationInterval, "tests": tests})
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	for name, content := range map[string][]byte{"alerts.yaml": rules, "test.yaml": suite} { // JSON is valid YAML
		if err := os.WriteFile(filepath.Join(dir, name), content, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if output, err := exec.CommandContext(t.Context(), "promtool", "test", "rules", filepath.Join(dir, "test.yaml")).CombinedOutput(); err != nil {
		t.Errorf("promtool: %v\n%s", err, output)
	}
}
