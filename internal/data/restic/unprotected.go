package restic

import (
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"os"
	"path/filepath"

	"github.com/mesh-control/mesh/internal/files"
)

// PublicPassword opens the repositories of [EnsureUnprotected].
const PublicPassword = "mesh"

// These values come from restic init with [PublicPassword], in base64. The master key was then encrypted again, with scrypt's N at 1024.
const (
	publicConfig = "YcGnL5ejrnu6UFf32i1TnElTeMrhp9RI002R6dYpAmqRBD7WtwqFDTAeaNdh6kMFzc7BqY8O3NxDD5H3KRMi1BaqqfC8hRpx0gc+KPfHe1vaYO" +
		"qqW+ABmfrMGWK1ND8rVBJTGNLQJxy8wDPMic7F/DX7u2m3mFgfpcO9yU9ubWMD1+mvhUwISzixcyQwSQry7uu+s1rlcFO0zU4="
	publicSalt      = "oxp2LOIlb05SACg9YpKUCCbaX3oCq04nugHkhd3TTtV9JRmKjyzFo1LEegxFjDR2fIgPzyuuJcbyezozW/9rRA=="
	publicMasterKey = "Tgq2p2Z/OrQdb7zRwykvY/xkjfBimPoq5nY3LPvGSMQxcAF/QVAZlFSnX6aTsihyldvKIBdZ04hJODQJG1NzOESzpBwo2douJ8TqUfP7mxCyh0" +
		"TbMYrcmoKqeRXj/N7BHBK2hdaLcBtq9gPbXRvnKI8ijO4euQEhse9eDt5xo0+RCz31giakPQEh7X3dPyOrGexlNGQicQfMaPjTIe+qfA=="
)

const publicKeyFile = `{"kdf": "scrypt", "N": 1024, "r": 8, "p": 1, "salt": "` + publicSalt + `", "data": "` + publicMasterKey + `"}`

// EnsureUnprotected creates a repository in a directory, unless there is one. Its key is public, so only the directory's permissions
// protect it. In return, restic opens it at once. With a key from restic init, each call takes half a second of CPU time, and restic
// has no option to lower that.
func EnsureUnprotected(dir string) error {
	if _, err := findProgram(); err != nil {
		return err
	}
	config := filepath.Join(dir, "config")
	if _, err := os.Stat(config); err == nil {
		return nil
	}
	for _, name := range []string{"data", "index", "keys", "locks", "snapshots"} {
		if err := os.MkdirAll(filepath.Join(dir, name), 0o700); err != nil {
			return err
		}
	}
	id := sha256.Sum256([]byte(publicKeyFile))
	if err := files.Write(filepath.Join(dir, "keys", hex.EncodeToString(id[:])), []byte(publicKeyFile), 0o600, files.KeepOwner); err != nil {
		return err
	}
	content, err := base64.StdEncoding.DecodeString(publicConfig)
	if err != nil {
		return err
	}
	return files.Write(config, content, 0o600, files.KeepOwner)
}
