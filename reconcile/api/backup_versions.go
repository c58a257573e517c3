package api

import "github.com/mesh-control/mesh/schema"

// BackupVersion describes what ran on a backup's data.
type BackupVersion struct {
	Manifest string `json:"manifest"`         // digest
	Commit   string `json:"commit,omitempty"` // that it was built from
	Gaps     string `json:"gaps,omitempty"`   // what the backup lacks of the version, for display
}

// EscrowedSecret is a secret that must follow its data to a node which cannot open it. A client decrypts it with the recovery
// key, and seals it to that node.
type EscrowedSecret struct {
	Name       string `json:"name"`       // as in module.json
	Encrypted  []byte `json:"encrypted"`  // to the recovery key
	Node       string `json:"node"`       // that needs it
	SealingKey []byte `json:"sealingKey"` // that node's public key
	Info       string `json:"info"`       // to seal it with
}

// ResealedSecrets is a client's response to [BackupRun.Secrets].
type ResealedSecrets struct {
	Sealed []schema.Sealed `json:"sealed"` // one for each escrowed secret
}

// Refusal returns the error for a request that does not seal the secret again.
func (s EscrowedSecret) Refusal(module string) *Error {
	return &Error{
		Code: CodeBlocked, Message: "the data of " + module + " may need its secret " + s.Name + ", which " + s.Node + " cannot open",
		Remedy: "pass the recovery key with --key-file; or, if the data does not depend on the secret, pass --new-secrets; " +
			"upgrade the mesh command if it lacks them",
	}
}
