package scram

import (
	"crypto/hmac"
	"crypto/subtle"
	"encoding/base64"
	"strings"

	xdg "github.com/xdg-go/scram"
)

// verifyRepeatedNonce is verify for older versions of librdkafka, which put their own nonce into the final message twice. Kafka accepts
// that, but the library does not. The proof still covers the server's nonce, so it cannot be replayed.
//
// A proof is the client's key, masked with a signature of the conversation. Exchanging that mask for the one of the correct
// message yields the proof that a correct client with the same key would have sent, which the library then checks.
func (e *Exchange) verifyRepeatedNonce(final string, keys xdg.StoredCredentials) string {
	nonce, _, _ := strings.Cut(strings.TrimPrefix(e.Challenge, "r="), ",")
	sent, encoded, _ := strings.Cut(final, ",p=")
	binding, repeated := strings.CutSuffix(sent, ",r="+strings.TrimSuffix(nonce, e.serverNonce)+nonce)
	proof, err := base64.StdEncoding.DecodeString(encoded)
	if !repeated || err != nil || len(proof) != e.mechanism.size {
		return ""
	}
	correct := binding + ",r=" + nonce
	subtle.XORBytes(proof, proof, e.sign(keys.StoredKey, sent))
	subtle.XORBytes(proof, proof, e.sign(keys.StoredKey, correct))
	if e.verify(correct+",p="+base64.StdEncoding.EncodeToString(proof), keys) == "" {
		return ""
	}
	return "v=" + base64.StdEncoding.EncodeToString(e.sign(keys.ServerKey, sent))
}

// sign returns the HMAC of the conversation that ends with the given message, which lacks its proof.
func (e *Exchange) sign(key []byte, final string) []byte {
	mac, withoutHeader := hmac.New(e.mechanism.hash, key), strings.SplitN(e.first, ",", 3)[2]
	mac.Write([]byte(withoutHeader + "," + e.Challenge + "," + final))
	return mac.Sum(nil)
}
