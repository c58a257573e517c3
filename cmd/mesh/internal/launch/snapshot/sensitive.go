package snapshot

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"io"
	"regexp"

	"github.com/mesh-control/mesh/internal/git/worktree"
	"github.com/mesh-control/mesh/internal/textfile"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

// sensitiveKind names the content of a file that a site or an image must not publish. It is empty for any other file.
type sensitiveKind string

const (
	contextFile   sensitiveKind = "a context file"
	recoveryKey   sensitiveKind = "a recovery key"
	invitation    sensitiveKind = "a node's invitation"
	operatorToken sensitiveKind = "a token"
	ageKey        sensitiveKind = "an age key"
	backup        sensitiveKind = "a backup or another file encrypted with age"
	sqlDump       sensitiveKind = "a database dump"
	redisDump     sensitiveKind = "a Redis dump"
)

// opensMesh reports whether the file is certainly a credential of a mesh, rather than something that a project may need.
func (k sensitiveKind) opensMesh() bool {
	return k == contextFile || k == recoveryKey || k == invitation
}

const (
	maxCredentialBytes = 32 << 10 // the largest is an invitation for cloud-init, in UTF-16
	dumpHeadBytes      = 4 << 10
)

var (
	ageKeyPattern    = regexp.MustCompile(`AGE-SECRET-KEY-(PQ-)?1[0-9A-Z]{58}`)
	joinTokenPattern = regexp.MustCompile(`eyJtZXNoIjoi[\w-]+`) // {"mesh":" in base64
	tokenPattern     = regexp.MustCompile(`^[A-Z2-7]{52}\s*$`)
	// These match only what the programs write first. Migrations and seeds that people write have the same statements.
	sqlDumpPattern   = regexp.MustCompile(`^(PGDMP|toc\.dat\x00|((--|/\*M?!.*)?\r?\n)*-- (PostgreSQL database (cluster )?|MySQL |MariaDB )dump)`)
	redisDumpPattern = regexp.MustCompile(`^(REDIS\d{4}|VALKEY\d{3})[^\w=]`)
)

// classify recognises a file by its content. It reads only the start of a large file, and nothing of a large one that git tracks.
func classify(file worktree.File) sensitiveKind {
	isSmall := file.Size <= maxCredentialBytes
	if file.Link || file.Size == 0 || (file.Tracked && !isSmall) {
		return ""
	}
	if !isSmall {
		head, _ := file.Read(dumpHeadBytes) // packing the file reports the error
		return classifyData(head)
	}
	content, _ := file.Read(file.Size)
	if kind := classifyCredential(textfile.ToUTF8(content)); kind != "" {
		return kind
	}
	return classifyData(content)
}

func classifyCredential(text []byte) sensitiveKind {
	switch {
	case ageKeyPattern.Match(text) && bytes.HasPrefix(text, []byte("# recovery key of mesh ")):
		return recoveryKey
	case ageKeyPattern.Match(text):
		return ageKey
	case tokenPattern.Match(text):
		return operatorToken
	case isContextFile(text):
		return contextFile
	}
	if _, err := api.ParseJoinToken(string(joinTokenPattern.Find(text))); err == nil {
		return invitation
	}
	return ""
}

func isContextFile(text []byte) bool {
	var file apiclient.ContextFile
	if !bytes.Contains(text, []byte(`"fingerprint"`)) || json.Unmarshal(text, &file) != nil {
		return false
	}
	const minTokenLength = 32 // an example has a shorter placeholder
	return file.URL != "" && file.Fingerprint != "" && len(file.Token) >= minTokenLength
}

func classifyData(head []byte) sensitiveKind {
	if bytes.HasPrefix(head, []byte("\x1f\x8b")) {
		if unzipped, err := gzip.NewReader(bytes.NewReader(head)); err == nil {
			head, _ = io.ReadAll(io.LimitReader(unzipped, dumpHeadBytes)) // the head may end within the stream
		}
	}
	switch head = textfile.ToUTF8(head); {
	case bytes.HasPrefix(head, []byte("age-encryption.org/v1\n")):
		return backup
	case sqlDumpPattern.Match(head):
		return sqlDump
	case redisDumpPattern.Match(head):
		return redisDump
	}
	return ""
}
