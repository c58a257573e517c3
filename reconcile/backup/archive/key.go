package archive

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"filippo.io/age"
)

// Key is a private recovery key, which decrypts backups.
type Key struct{ identity *age.X25519Identity }

// NewKey generates a recovery key.
func NewKey() (Key, error) {
	identity, err := age.GenerateX25519Identity()
	if err != nil {
		return Key{}, fmt.Errorf("generate recovery key: %w", err)
	}
	return Key{identity}, nil
}

// Recipient returns the public key ("age1…") that backups are encrypted to.
func (k Key) Recipient() string { return k.identity.Recipient().String() }

// Text returns the key in age-keygen's file format.
func (k Key) Text(mesh string, at time.Time) string {
	return fmt.Sprintf("# recovery key of mesh %s, made %s\n# public key: %s\n%s\n", mesh, at.UTC().Format(time.RFC3339), k.Recipient(), k.identity)
}

// CheckRecipient returns an error unless text is a public recovery key.
func CheckRecipient(text string) error {
	if _, err := age.ParseX25519Recipient(text); err != nil {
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
	lines := bufio.NewScanner(io.LimitReader(r, 1<<20))
	for lines.Scan() {
		for word := range strings.FieldsSeq(lines.Text()) {
			if !strings.HasPrefix(strings.ToUpper(word), "AGE-SECRET-KEY-") {
				continue
			}
			identity, err := age.ParseX25519Identity(strings.ToUpper(word))
			if err != nil {
				return Key{}, errors.New("invalid recovery key: a character is missing or wrong")
			}
			return Key{identity}, nil
		}
	}
	if err := lines.Err(); err != nil {
		return Key{}, fmt.Errorf("read recovery key: %w", err)
	}
	return Key{}, errors.New("no recovery key found: expected a key that starts with AGE-SECRET-KEY-1")
}
