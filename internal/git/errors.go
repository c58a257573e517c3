package git

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"strings"
	"unicode"

	"github.com/go-git/go-git/v5/plumbing"
	"github.com/go-git/go-git/v5/plumbing/format/packfile"
	"github.com/go-git/go-git/v5/plumbing/transport"
	"golang.org/x/crypto/ssh"

	"github.com/mesh-control/mesh/internal/git/giturl"
)

// Reason classifies why a repository could not be read. Its values are stored and shown to users, so they
// must not change.
type Reason string

// The reasons a repository cannot be read.
const (
	Unreachable          Reason = "Unreachable"          // no response, or not a git response
	AuthenticationFailed Reason = "AuthenticationFailed" // credentials are missing or were rejected
	RepositoryNotFound   Reason = "RepositoryNotFound"   // the server has no such repository
	RefNotFound          Reason = "RefNotFound"          // the repository has commits but not this ref
	RefAmbiguous         Reason = "RefAmbiguous"         // a short name matches several refs
	EmptyRepository      Reason = "EmptyRepository"      // the repository has no commits
	HostKeyUnknown       Reason = "HostKeyUnknown"       // the SSH server's key is not pinned
	CertificateUnknown   Reason = "CertificateUnknown"   // no trusted CA has signed the HTTPS server's certificate
	UnsupportedFormat    Reason = "UnsupportedFormat"    // the objects are named by SHA-256
	TooLarge             Reason = "TooLarge"             // a size limit was exceeded
	Invalid              Reason = "Invalid"              // the URL is malformed or unsupported
	Unreadable           Reason = "Unreadable"           // objects missing or damaged
	DiskShort            Reason = "DiskShort"            // the local disk is full
	WorkingDirectory     Reason = "WorkingDirectory"     // the local fetch directory is not writable
)

// remedies holds the default advice for each reason.
var remedies = map[Reason]string{
	Unreachable:          "check that the repository's address is reachable from this machine",
	AuthenticationFailed: "set or renew the repository's credential",
	RepositoryNotFound:   "check the address; some servers also report this for a private repository without a credential",
	RefNotFound:          "run git ls-remote to list the available refs",
	RefAmbiguous:         "use the full name, such as refs/tags/NAME",
	EmptyRepository:      "push a commit to the repository",
	HostKeyUnknown:       "pin the server's key with the repository's credential; ssh-keyscan shows it",
	CertificateUnknown:   "add the server's CA to the file in the setting ca-bundle, of both the catalogue and the builder",
	UnsupportedFormat:    "push it to a repository created with git init --object-format=sha1",
	TooLarge:             "raise the limit or split the repository",
	Unreadable:           "run git fsck on the server",
	DiskShort:            "free some disk space",
	WorkingDirectory:     "check that the directory is writable",
	LFSUnavailable:       "upload the objects with git lfs push --all; if they are on another server, set lfs.url in .lfsconfig",
}

// Error is a failed git operation, with a Reason code that identifies the cause. Message never contains
// credentials and is at most 400 bytes long.
type Error struct {
	Reason  Reason
	Message string
	Remedy  string // suggested fix; may be empty
}

// Error implements error.
func (e *Error) Error() string { return string(e.Reason) + ": " + e.Message }

// ReasonOf returns the reason of the [*Error] in err's chain, or "" if there is none.
func ReasonOf(err error) Reason {
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Reason
	}
	return ""
}

const maxMessageBytes = 400

// Errorf returns an error with a sanitised message and the reason's default remedy.
func Errorf(reason Reason, format string, args ...any) *Error {
	return &Error{Reason: reason, Message: sanitizeMessage(giturl.Redact(fmt.Sprintf(format, args...))), Remedy: remedies[reason]}
}

// Classify converts an error from the repository at address into an [*Error], with the credential redacted. A
// context cancellation error is not converted, because the repository did not cause it.
func Classify(ctx context.Context, address string, credential *Credential, err error) error {
	if err == nil {
		return nil
	}
	if known, ok := errors.AsType[*Error](err); ok {
		return known
	}
	if errors.Is(ctx.Err(), context.Canceled) {
		return ctx.Err()
	}
	cause := err
	if request := (*url.Error)(nil); errors.As(err, &request) {
		cause = request.Err // drop the request URL; the message already has the address
	}
	// Trim the trailing colon that go-git leaves when an HTTP error response has no body.
	message := strings.TrimRight(redact(credential, cause.Error()), ": ")
	switch {
	case isSHA256Message(message):
		return unsupportedSHA256Error(address)
	case errors.Is(err, context.DeadlineExceeded), ctx.Err() != nil: // check ctx too: its timeout can surface as a "connection closed" error
		return Errorf(Unreachable, "%s: timed out", address)
	case errors.Is(err, transport.ErrEmptyRemoteRepository):
		return Errorf(EmptyRepository, "%s has no commit yet", address)
	case errors.Is(err, transport.ErrRepositoryNotFound), errors.Is(err, errRepositoryNotFound):
		return Errorf(RepositoryNotFound, "%s: repository not found on the server", address)
	case errors.Is(err, errHostKey), strings.Contains(message, errHostKey.Error()), strings.Contains(message, "no common algorithm for host key"):
		return Errorf(HostKeyUnknown, "%s: %s", address, errHostKey)
	case errors.As(err, new(x509.UnknownAuthorityError)) && (credential == nil || credential.CA == ""): // that CA replaces the bundle
		return Errorf(CertificateUnknown, "%s: %s", address, message)
	case isAuthError(err):
		return Errorf(AuthenticationFailed, "%s: %s", address, message)
	case errors.Is(err, plumbing.ErrObjectNotFound), errors.Is(err, errDamagedPack), errors.Is(err, packfile.ErrInvalidDelta):
		return Errorf(Unreadable, "%s: %s", address, message)
	case errors.Is(err, fs.ErrPermission):
		return Errorf(Unreachable, "%s: %s", address, message)
	}
	return Errorf(Unreachable, "%s: %s", address, message)
}

func isAuthError(err error) bool {
	var passphrase *ssh.PassphraseMissingError
	return errors.Is(err, transport.ErrAuthenticationRequired) ||
		errors.Is(err, transport.ErrAuthorizationFailed) ||
		errors.Is(err, transport.ErrInvalidAuthMethod) ||
		errors.As(err, &passphrase) ||
		strings.Contains(err.Error(), "unable to authenticate")
}

// sanitizeMessage turns untrusted text into one printable line of limited length.
func sanitizeMessage(s string) string {
	s = strings.Map(func(r rune) rune {
		if r == unicode.ReplacementChar || !unicode.IsPrint(r) {
			return ' '
		}
		return r
	}, s)
	s = strings.Join(strings.Fields(s), " ")
	if len(s) > maxMessageBytes {
		s = strings.ToValidUTF8(s[:maxMessageBytes], "") + "…"
	}
	return s
}
