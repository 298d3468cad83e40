// Command cmd runs a broker with fault injection, for manual experiments:
//
//	go run ./internal/testing/faultnode/cmd --data /tmp/n1 --control 127.0.0.1:9000
//	echo sync hang | nc 127.0.0.1 9000
package main

import (
	"os"

	"github.com/quirelog/quire/internal/testing/faultnode"
)

func main() { os.Exit(faultnode.Main(os.Args[1:], os.Stderr)) }
