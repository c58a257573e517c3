package backupfile

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"filippo.io/age"

	"github.com/mesh-control/mesh/internal/protocol/escrow"
	"github.com/mesh-control/mesh/internal/textfile"
)

// Key is a private recovery key, which decrypts backups.
type Key struct {
	identity  identity
	recipient string
}

// identity is an age key of either kind.
type identity interface {
	age.Identity
	fmt.Stringer
}

// NewKey generates a post-quantum recovery key.
func NewKey() (Key, error) {
	generated, err := age.GenerateHybridIdentity()
	if err != nil {
		return Key{}, fmt.Errorf("generate recovery key: %w", err)
	}
	return Key{generated, generated.Recipient().String()}, nil
}

// parseKey parses a post-quantum key, or an X25519 key from an earlier release.
func parseKey(text string) (Key, error) {
	if hybrid, err := age.ParseHybridIdentity(text); err == nil {
		return Key{hybrid, hybrid.Recipient().String()}, nil
	}
	if classic, err := age.ParseX25519Identity(text); err == nil {
		return Key{classic, classic.Recipient().String()}, nil
	}
	return Key{}, errors.New("invalid recovery key: a character is missing or wrong")
}

// Recipient returns the public key ("age1…") that backups are encrypted to. A post-quantum one has about 2,000 characters.
func (k Key) Recipient() string { return k.recipient }

// Text returns the key in age-keygen's file format.
func (k Key) Text(mesh string, at time.Time) string {
	return fmt.Sprintf("# recovery key of mesh %s, made %s\n# public key: %s\n%s\n", mesh, at.UTC().Format(time.RFC3339), k.Recipient(), k.identity)
}

// CheckRecipient returns an error unless text is a public recovery key.
func CheckRecipient(text string) error {
	if _, err := escrow.ParseRecipient(text); err != nil {
		return errors.New("invalid public recovery key: expected a key that starts with age1")
	}
	return nil
}

// ReadKeyFile calls [ReadKey] on the named file, or on stdin if name is "-".
func ReadKeyFile(name string, stdin io.Reader) (Key, error) {
	if name == "-" {
		return ReadKey(stdin)
	}
	file, err := os.Open(name)
	if err != nil {
		return Key{}, fmt.Errorf("read recovery key: %w", err)
	}
	defer file.Close()
	key, err := ReadKey(file)
	if err != nil {
		return key, fmt.Errorf("%s: %w", name, err)
	}
	return key, nil
}

// ReadKey reads a key written by [Key.Text]. It ignores surrounding text, such as the rest of an email.
func ReadKey(r io.Reader) (Key, error) {
	text, err := io.ReadAll(io.LimitReader(r, 1<<20))
	if err != nil {
		return Key{}, fmt.Errorf("read recovery key: %w", err)
	}
	for word := range strings.FieldsSeq(strings.ToUpper(textfile.Decode(text))) {
		if strings.HasPrefix(word, "AGE-SECRET-KEY-") {
			return parseKey(word)
		}
	}
	return Key{}, errors.New("no recovery key found: expected a key that starts with AGE-SECRET-KEY-")
}
