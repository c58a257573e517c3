package appdata

import (
	"fmt"
	"strings"
	"testing"

	"filippo.io/age"

	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/protocol/escrow"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/schema"
)

func TestEscrowEncryptsOnlyOwnSecretsToThePinnedKey(t *testing.T) {
	private, public, _ := pki.NewSealingKey()
	pinned, _ := age.GenerateHybridIdentity()
	other, _ := age.GenerateX25519Identity() //nolint:staticcheck // as earlier releases did
	runner := &Runner{Node: "n1", SealingKey: private, StateDir: t.TempDir()}
	for _, c := range []struct{ recipient, module, purpose, note string }{
		{"age1invalid", "shop", "secret.key", "invalid public recovery key"},
		{pinned.Recipient().String(), "shop", "secret.key", ""},
		{other.Recipient().String(), "shop", "secret.key", "has pinned another recovery key"},
		{pinned.Recipient().String(), "wiki", "secret.key", "sealed for another purpose"},
		{pinned.Recipient().String(), "shop", "backup.save", "sealed for another purpose"},
	} {
		sealed, _ := pki.Seal(public, pki.SealInfo("lab", "n1", pki.KeyFingerprint(public), c.module, c.purpose, "1"), []byte("value"))
		version := &command.BackupVersion{Recipient: c.recipient, Secrets: map[string]schema.Sealed{"key": sealed}}
		task := task{Runner: runner, Module: "shop", Version: version}
		escrowed, err := task.escrowSecrets()
		if err != nil || !strings.Contains(fmt.Sprint(task.notes), c.note) || (len(escrowed) > 0) != (c.note == "") {
			t.Fatalf("%+v: got %d copies, the notes %q and the error %v; want either a copy or the note", c, len(escrowed), task.notes, err)
		}
		if c.note != "" {
			continue
		}
		if value, err := escrow.Decrypt(pinned, "shop", "key", escrowed["key"]); string(value) != "value" {
			t.Errorf("decrypted copy = %q, %v; want the value", value, err)
		}
		if value, err := escrow.Decrypt(pinned, "wiki", "key", escrowed["key"]); err == nil {
			t.Errorf("copy decrypted for another module = %q, want an error", value)
		}
	}
}
