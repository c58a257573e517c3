package backupfile

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
)

// TargetSecret derives the secret from which the passwords of a backup target's repositories are derived. The mesh
// stores the secret, which does not reveal the key.
func (k Key) TargetSecret() string {
	mac := hmac.New(sha256.New, []byte(k.identity.String()))
	mac.Write([]byte("mesh-backup-target/1"))
	return hex.EncodeToString(mac.Sum(nil))
}
