// Command cmd runs the in-memory S3 server of package faults3 on a loopback port, for scripts and benchmarks. It prints
// the endpoint, has the bucket "test", and accepts any credentials.
package main

import (
	"fmt"
	"log"
	"net"
	"net/http"

	"github.com/quirelog/quire/internal/testing/faults3"
)

func main() {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("http://" + ln.Addr().String())
	log.Fatal(http.Serve(ln, faults3.New()))
}
