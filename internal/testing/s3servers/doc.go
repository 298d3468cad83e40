// Package s3servers tests backups, tiered topics, recovery and standbys against real S3 servers, with brokers that run as
// processes: SeaweedFS, and Garage, which ignores conditional writes.
//
// The package contains only tests, which have the build tag s3. They need weed and garage on PATH, and the quire
// program in the variable QUIRE. All traffic stays on loopback addresses, and the servers' telemetry is off.
package s3servers
