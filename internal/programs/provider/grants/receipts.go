package grants

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/mesh-control/mesh/internal/protocol/connlimits"
)

// ReceiptsDirectory is the only part of the grants directory that a provider writes.
const ReceiptsDirectory = "receipts"

// refusalError is an error that retrying cannot resolve.
type refusalError string

func (e refusalError) Error() string { return string(e) }

// Refuse returns an error that [File.Respond] reports to the operator.
func Refuse(format string, args ...any) error { return refusalError(fmt.Sprintf(format, args...)) }

// File identifies the content of a grant or drop request.
type File struct {
	path, digest string
	extras       string // repeated in the receipt, to tell it from that of an older provider, which has not created them
}

func newFile(path string, content []byte) File {
	return File{path: path, digest: fmt.Sprintf("sha256:%x", sha256.Sum256(content))}
}

// Respond writes the receipt for a success or a refusal. After any other error, the host continues to wait
// while the provisioner retries. Respond returns result and its own failure, for the log.
func (f File) Respond(result error) error {
	var refusal refusalError
	if result == nil || errors.As(result, &refusal) {
		result = errors.Join(result, f.writeReceipt(string(refusal)))
	}
	if result != nil {
		return fmt.Errorf("apply %s: %w", filepath.Base(f.path), result)
	}
	return nil
}

func (f File) receipt(refusal string) (path string, text []byte) {
	fields := map[string]string{"digest": f.digest, "error": refusal}
	if f.extras != "" {
		fields["databases"] = f.extras
	}
	text, _ = json.Marshal(fields) // cannot fail for strings
	return filepath.Join(filepath.Dir(f.path), ReceiptsDirectory, filepath.Base(f.path)), text
}

// hasReceipt reports whether the last response to this request was the given refusal, or success if that is empty.
func (f File) hasReceipt(refusal string) bool {
	path, text := f.receipt(refusal)
	stored, _ := os.ReadFile(path)
	return bytes.Equal(stored, text)
}

func (f File) writeReceipt(refusal string) error {
	if f.hasReceipt(refusal) {
		return nil
	}
	path, text := f.receipt(refusal)
	return os.WriteFile(path, text, 0o644) //nolint:gosec // not secret, and the host may be another user
}

// RemoveStaleReceipts deletes the receipts of removed files, so that the host waits if one returns.
func RemoveStaleReceipts(grants string) error {
	var problems []error
	receipts, _ := filepath.Glob(filepath.Join(grants, ReceiptsDirectory, "*"))
	for _, receipt := range receipts {
		if filepath.Base(receipt) == connlimits.File {
			continue
		}
		if _, err := os.Stat(filepath.Join(grants, filepath.Base(receipt))); errors.Is(err, fs.ErrNotExist) {
			problems = append(problems, os.Remove(receipt))
		}
	}
	return errors.Join(problems...)
}
