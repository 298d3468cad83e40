package redis

import (
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
)

func TestScriptInUseIsNotEvicted(t *testing.T) {
	for _, loaded := range []bool{false, true} {
		var c scriptCache
		c.add(&script{sha: "used", size: maxScriptBytes / 4}, loaded)
		for i := range 10 {
			c.add(&script{sha: strconv.Itoa(i), size: maxScriptBytes / 4}, loaded)
			if c.find([]byte("used")) == nil || c.bytes > maxScriptBytes {
				t.Fatalf("loaded=%v: after %d other scripts, the cache has %d bytes and these scripts: %v", loaded, i+1, c.bytes, c.bySHA)
			}
		}
	}
}

func TestScriptLoadProtectsEvaluatedScript(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newServer(t, Config{Service: serviceOf(openBroker(t))})
		direct, queued := string(sha1Hex([]byte("return(1)"))), string(sha1Hex([]byte("return(2)")))
		c.expect("eval return(1) 0", "1")
		c.expect("eval return(2) 0", "2")
		c.expect("script load return(1)", direct)
		c.expectTransaction("["+queued+"]", "script load return(2)")
		const size = 128 << 10
		for i := range maxScriptBytes/size + 1 {
			c.expect("eval return(0)--"+strconv.Itoa(i)+strings.Repeat("x", size)+" 0", "0")
		}
		c.expect("script exists "+direct+" "+queued, "[1 1]")
	})
}
