// Package escrow defines the copy of a node's secret that only the recovery key opens. The host writes it, and the client reads it.
//
// The copy names its secret, and the client checks that name. Otherwise a controller could have the client decrypt anything
// else that is encrypted to the recovery key, such as the mesh's own backup.
package escrow

import (
	"bytes"
	"fmt"
	"io"
	"strings"

	"filippo.io/age"
)

func header(module, name string) []byte {
	return fmt.Appendf(nil, "mesh-escrow/1 %q %q\n", module, name)
}

// ParseRecipient parses a public recovery key: a post-quantum one, or an X25519 key from an earlier release.
func ParseRecipient(text string) (age.Recipient, error) {
	if strings.HasPrefix(text, "age1pq1") {
		return age.ParseHybridRecipient(text)
	}
	return age.ParseX25519Recipient(text)
}

// Encrypt encrypts a module's secret to a public recovery key.
func Encrypt(recipient, module, name string, value []byte) ([]byte, error) {
	key, err := ParseRecipient(recipient)
	if err != nil {
		return nil, fmt.Errorf("invalid public recovery key: %w", err)
	}
	var out bytes.Buffer
	w, err := age.Encrypt(&out, key)
	if err != nil {
		return nil, err
	}
	if _, err := w.Write(append(header(module, name), value...)); err != nil {
		return nil, err
	}
	if err := w.Close(); err != nil {
		return nil, err
	}
	return out.Bytes(), nil
}

// Decrypt returns the value that [Encrypt] has encrypted for the same module and name.
func Decrypt(key age.Identity, module, name string, encrypted []byte) ([]byte, error) {
	r, err := age.Decrypt(bytes.NewReader(encrypted), key)
	if err != nil {
		return nil, fmt.Errorf("decrypt secret %s of %s: %w; pass the recovery key that the mesh had at the time of the backup", name, module, err)
	}
	text, err := io.ReadAll(r)
	if err != nil {
		return nil, fmt.Errorf("decrypt secret %s of %s: %w", name, module, err)
	}
	value, matches := bytes.CutPrefix(text, header(module, name))
	if !matches {
		return nil, fmt.Errorf("the controller sent something other than secret %s of %s to decrypt", name, module)
	}
	return value, nil
}
