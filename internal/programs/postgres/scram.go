package postgres

import (
	"crypto/hmac"
	"crypto/pbkdf2"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
)

// iterations is PostgreSQL's default SCRAM iteration count.
const iterations = 4096

// scramVerifier returns the SCRAM-SHA-256 verifier of a password (RFC 5803). Sending it instead of the
// password keeps the password out of the server's statement log. The password must be printable ASCII, which
// needs no SASLprep.
func scramVerifier(password string) string {
	var salt [16]byte
	_, _ = rand.Read(salt[:]) // never fails
	salted, err := pbkdf2.Key(sha256.New, password, salt[:], iterations, sha256.Size)
	if err != nil {
		panic(err) // cannot happen with this fixed key length
	}
	deriveKey := func(purpose string) []byte {
		mac := hmac.New(sha256.New, salted)
		mac.Write([]byte(purpose))
		return mac.Sum(nil)
	}
	stored := sha256.Sum256(deriveKey("Client Key"))
	encode := base64.StdEncoding.EncodeToString
	return fmt.Sprintf("SCRAM-SHA-256$%d:%s$%s:%s", iterations, encode(salt[:]), encode(stored[:]), encode(deriveKey("Server Key")))
}
