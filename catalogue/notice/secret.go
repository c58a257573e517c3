package notice

import (
	"crypto/rand"
	"encoding/base64"
	"errors"
	"strings"
)

// Length limits of a webhook secret, in bytes. A secret below the minimum could be brute-forced from a
// signature.
const (
	minSecret = 16
	maxSecret = 256
)

// standardPrefix is the prefix of a Standard Webhooks secret.
const standardPrefix = "whsec_"

// NewSecret generates a secret that every forge accepts: "whsec_" followed by 32 random bytes in base64.
func NewSecret() string {
	key := make([]byte, 32)
	_, _ = rand.Read(key) // crypto/rand.Read never fails
	return standardPrefix + base64.StdEncoding.EncodeToString(key)
}

// CheckSecret validates a secret's length and checks that it can be sent in an HTTP header.
func CheckSecret(secret string) error {
	if len(secret) < minSecret || len(secret) > maxSecret {
		return errors.New("webhook secret must be 16 to 256 characters long")
	}
	if strings.ContainsFunc(secret, func(r rune) bool { return r <= ' ' || r > '~' }) {
		return errors.New("webhook secret must be printable ASCII without spaces")
	}
	return nil
}

// standardWebhooksKey returns the signing key in a Standard Webhooks secret, or nil if the secret has another
// format.
func standardWebhooksKey(secret string) []byte {
	encoded, ok := strings.CutPrefix(secret, standardPrefix)
	if !ok {
		return nil
	}
	key, err := base64.StdEncoding.DecodeString(encoded)
	if err != nil || len(key) == 0 {
		return nil
	}
	return key
}
