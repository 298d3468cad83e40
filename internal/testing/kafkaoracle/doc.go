// Package kafkaoracle compares Quire's Kafka port with Apache Kafka. Seeded scenarios send the same requests to a real
// Kafka broker and to Quire's processes, one node and then three, and compare the results field by field. A scenario
// therefore states no expected results. Any difference that differences_test.go does not list is a failure.
//
// The package contains only tests. The comparison has the build tag oracle, and `.ci/soak kafka_oracle` runs it. It needs
// the quire program in the variable QUIRE, java on PATH, and the jars of Kafka 3.9.1 in CLASSPATH:
//
//	go test -tags oracle ./internal/testing/kafkaoracle -from 7 -seeds 1 -run 'TestOracle/nodes=3/seek'
//
// A seed determines the operations, but not their timing. With -v -show, the test prints Kafka's result of each.
package kafkaoracle
