//go:build oracle

package kafkaoracle

import (
	"flag"
	"fmt"
	"regexp"
	"testing"
)

var (
	firstSeed = flag.Uint64("from", 1, "the first seed")
	seeds     = flag.Uint64("seeds", 1, "the number of seeds")
	show      = flag.Bool("show", false, "log Kafka's result of each operation")
	kafkaAddr = flag.String("kafka", "", "the address of a running Kafka broker with the settings of kafkaSettings (default: start one)")
)

var scenarios = []struct {
	name string
	play func(*run)
}{
	{"log", playLog},
	{"batches", playBadBatches},
	{"limits", playLimits},
	{"burst", playBursts},
	{"seek", playSeeks},
	{"times", playAppendTimes},
	{"management", playManagement},
	{"retention", playRetention},
	{"compaction", playCompaction},
	{"partitions", playAddedPartitions},
	{"offsets", playOffsets},
	{"groups", playGroups},
	{"consumers", playConsumerGroups},
	{"transactions", playTransactions},
	{"txn-errors", playTxnErrors},
	{"configs", playConfigs},
	{"admin", playAdmin},
}

func TestOracle(t *testing.T) {
	kafka, withConsumerProtocol := startKafka(t, ""), startKafka(t, consumerProtocolSettings)
	occurred, played := map[*regexp.Regexp]bool{}, map[string]bool{}
	sizes := []int{1, 3}
	for _, nodes := range sizes {
		t.Run(fmt.Sprint("nodes=", nodes), func(t *testing.T) {
			quire := startQuire(t, nodes)
			for _, s := range scenarios {
				t.Run(s.name, func(t *testing.T) {
					played[t.Name()] = true
					kafka := kafka
					if s.name == "consumers" {
						kafka = withConsumerProtocol
					}
					for seed := *firstSeed; seed < *firstSeed+*seeds && !t.Failed(); seed++ {
						newRun(t, seed, kafka, quire, occurred).play(s.play)
					}
				})
			}
		})
	}
	if len(played) < len(sizes)*len(scenarios) || t.Failed() {
		return
	}
	for _, d := range differences {
		for _, p := range d.patterns {
			if !occurred[p] {
				t.Errorf("an intended difference no longer occurs; update its entry and the manual\n%s\n%s", d.behaviour, p)
			}
		}
	}
}
