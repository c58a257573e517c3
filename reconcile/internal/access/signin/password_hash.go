package signin

import (
	"crypto/rand"
	"crypto/subtle"
	"fmt"
	"strings"
	"sync"
	"unicode"
	"unicode/utf8"

	"golang.org/x/crypto/argon2"
	"golang.org/x/text/unicode/norm"

	"github.com/mesh-control/mesh/reconcile/api"
)

// The limits of a password's length, in characters.
const (
	MinPasswordLength = 12
	maxPasswordLength = 256
)

// The costs of a new hash. They are stored with it, so that a later release can raise them.
const (
	hashMemoryKiB = 19 << 10
	hashPasses    = 2
	hashBytes     = 32
)

// hashing lets the process compute one hash at a time, so that sign-ins use at most one core and one hash's memory.
var hashing sync.Mutex

// passwordHash is an Argon2id hash with its parameters.
type passwordHash struct {
	salt, hash        []byte
	memoryKiB, passes uint32
}

// emptyHash returns a hash that matches no password, and takes as long to check as any other.
func emptyHash() passwordHash {
	return passwordHash{salt: []byte(rand.Text()), memoryKiB: hashMemoryKiB, passes: hashPasses}
}

func hashPassword(password string) passwordHash {
	h := emptyHash()
	h.hash = h.derive(password)
	return h
}

func (h passwordHash) matches(password string) bool {
	return subtle.ConstantTimeCompare(h.derive(password), h.hash) == 1
}

// derive normalises the password, because keyboards differ in how they encode an accented letter.
func (h passwordHash) derive(password string) []byte {
	hashing.Lock()
	defer hashing.Unlock()
	return argon2.IDKey([]byte(norm.NFKC.String(password)), h.salt, h.passes, h.memoryKiB, 1, hashBytes)
}

func checkNewPassword(operator, password string) error {
	const remedy = "use a password manager, or several unrelated words"
	if n := utf8.RuneCountInString(password); n < MinPasswordLength || n > maxPasswordLength {
		return &api.Error{
			Code: api.CodeInvalidInput, Message: fmt.Sprintf("the password must have %d to %d characters", MinPasswordLength, maxPasswordLength), Remedy: remedy,
		}
	}
	if isPredictable(operator, strings.ToLower(password)) {
		return &api.Error{Code: api.CodeInvalidInput, Message: "the password is too easy to guess", Remedy: remedy}
	}
	return nil
}

// keyRuns holds the sequences that people type without choosing.
const keyRuns = "abcdefghijklmnopqrstuvwxyz qwertyuiop asdfghjkl zxcvbnm"

// isPredictable reports whether a password repeats itself, or is only digits and punctuation around the name, "password" or a run of keys.
func isPredictable(operator, password string) bool {
	rest := strings.NewReplacer(operator, "", "password", "").Replace(password)
	rest = strings.TrimFunc(rest, func(r rune) bool { return r < utf8.RuneSelf && !unicode.IsLetter(r) })
	return strings.Contains(keyRuns, rest) || strings.Contains(password[1:]+password[:len(password)-1], password)
}
