package pki

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/mesh-control/mesh/schema"
)

// Kinds of repository secret, for the purpose argument of [SealRepository] and [OpenRepository].
const (
	RepositoryCredential = "credential"   // read access: a [schema.RepositoryCredential]
	RepositoryHook       = "hook"         // webhook signing secret
	BuildAccess          = "build-access" // credentials for builds: a [schema.BuildAccess]
)

const repositorySeal = "mesh-repository/1"

// SealRepository encrypts a git repository's secret to a public key. The encryption authenticates the
// purpose, repository URL, key fingerprint and version, so the ciphertext cannot be passed off as another
// secret.
func SealRepository(public []byte, purpose, url string, version int64, plaintext []byte) (schema.Sealed, error) {
	info := strings.Join([]string{repositorySeal, purpose, url, KeyFingerprint(public), strconv.FormatInt(version, 10)}, "\n")
	return Seal(public, info, plaintext)
}

// OpenRepository decrypts a repository's secret. It rejects values sealed for another purpose or repository.
func OpenRepository(private []byte, purpose, url string, sealed schema.Sealed) ([]byte, error) {
	bound := sealed.Info[:max(strings.LastIndex(sealed.Info, "\n"), 0)]
	if bound != strings.Join([]string{repositorySeal, purpose, url, sealed.Recipient}, "\n") {
		return nil, fmt.Errorf("%w: the secret was not encrypted for this repository and the purpose %q", ErrOpen, purpose)
	}
	return Open(private, sealed)
}
