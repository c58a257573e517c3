package membroker

import (
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"regexp"
	"slices"
)

// account is a user. Its exported fields are those of the management API. A nil account is refused everything.
type account struct {
	Name string `json:"name"`
	Hash string `json:"password_hash"`
	Tags string `json:"tags"`

	resources *permissions  // nil denies access to the virtual host
	topics    []permissions // an exchange without an entry has no limit on routing keys
}

// permissions are regular expressions over the names of exchanges and queues, or over the routing keys of one exchange.
type permissions struct {
	Exchange  string `json:"exchange,omitempty"`
	Configure string `json:"configure,omitempty"`
	Write     string `json:"write"`
	Read      string `json:"read"`
}

type operation string

const (
	configure operation = "configure"
	write     operation = "write"
	read      operation = "read"
)

func (p permissions) allow(op operation, name string) bool {
	pattern := map[operation]string{configure: p.Configure, write: p.Write, read: p.Read}[op]
	matched, err := regexp.MatchString(pattern, name)
	return err == nil && matched && pattern != ""
}

// accepts checks a password against a hash of bus.HashPassword.
func (a *account) accepts(password string) bool {
	const saltSize = 4
	if a == nil {
		return false
	}
	hash, err := base64.StdEncoding.DecodeString(a.Hash)
	if err != nil || len(hash) < saltSize {
		return false
	}
	sum := sha256.Sum256(slices.Concat(hash[:saltSize], []byte(password)))
	return bytes.Equal(sum[:], hash[saltSize:])
}

func (a *account) check(op operation, resource string) *exception {
	if a == nil || a.resources == nil || !a.resources.allow(op, resource) {
		return refused("%s access to '%s' in vhost '/' refused", op, resource)
	}
	return nil
}

// checkTopic checks the permission on an exchange, and on one of its routing keys.
func (a *account) checkTopic(op operation, exchange, key string) *exception {
	if e := a.check(op, exchange); e != nil {
		return e
	}
	for _, topic := range a.topics {
		if topic.Exchange == exchange && !topic.allow(op, key) {
			return refused("access to topic '%s' in exchange '%s' in vhost '/' refused", key, exchange)
		}
	}
	return nil
}
