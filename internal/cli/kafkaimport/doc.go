// Package kafkaimport copies topics and the positions of their consumer groups from a Kafka cluster.
//
// An import can be killed at any moment, and the next run continues without a duplicate or a gap. Each record carries its
// origin in a header, and the import reads the destination back:
//
//  1. A checkpoint has, for each source partition, an offset below which all records are done, and a cursor of the
//     destination. It also lists the records above those offsets that are stored before the cursor.
//  2. A round writes the fetched records that are not known to be stored, reads the destination from the cursor to its
//     end, and saves the checkpoint. A run starts with the same read.
//  3. A batch of a killed run may still be in flight. In a partitioned topic it competes with the new run's batch for one
//     offset (offsets.go) or, if the copy is renumbered, one sequence number, so only one of them is stored.
//     In an elastic topic, the new run fences its predecessor before it reads.
//  4. The checkpoint has a checksum of each partition's last record. After any interruption the import fetches from that
//     record, and stops if the source has given its offset to another.
//  5. Before each round and each result, the import checks that the destination still has its first records, and that its
//     retention leaves room for all of them (loss.go).
//
// A run that follows the source resumes in the same way after an outage of Quire (outage.go).
//
// Records are written with the native protocol. Only [KafkaGroups] uses Quire's Kafka port. The rules are in checkpoint.go,
// continuity.go, record.go and retention.go, which do no I/O.
package kafkaimport
