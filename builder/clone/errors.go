package clone

import (
	"errors"

	"github.com/mesh-control/mesh/builder/fault"
	"github.com/mesh-control/mesh/internal/git"
)

// Reason codes for clone failures, used in [fault.Error]. Other reasons from package git are passed through
// unchanged.
const (
	ReasonLocal          = "LocalRepositoryRefused"
	ReasonAddress        = "AddressRefused"
	ReasonUnreachable    = "RepositoryUnreachable"
	ReasonAuthentication = string(git.AuthenticationFailed)
	ReasonHostKey        = string(git.HostKeyUnknown)
	reasonCertificate    = "CertificateUnknown" // same as git.CertificateUnknown
	reasonFormat         = "UnsupportedFormat"  // same as git.UnsupportedFormat
	ReasonRef            = string(git.RefNotFound)
	reasonRefAmbiguous   = "RefAmbiguous" // same as git.RefAmbiguous
	ReasonEmpty          = string(git.EmptyRepository)
	ReasonTooLarge       = "RepositoryTooLarge"
	ReasonPath           = "PathNotFound"
	ReasonSubmodule      = "SubmoduleRefused"
	ReasonLFS            = "LFSPointer"
	ReasonLFSUnavailable = "LFSUnavailable" // same as git.LFSUnavailable
	ReasonUnreadable     = "RepositoryUnreadable"
)

// buildReasons maps package git's reason codes to those used in build results. The git codes would be
// ambiguous there: TooLarge, for example, does not say what is too large.
var buildReasons = map[git.Reason]string{
	git.Unreachable: ReasonUnreachable, git.Invalid: ReasonAddress, git.TooLarge: ReasonTooLarge, git.Unreadable: ReasonUnreadable,
}

// unreadableObjectError wraps an error caused by a missing or corrupt git object.
func unreadableObjectError(err error) error {
	return fault.Failed(ReasonUnreadable, "run git fsck on the repository's server", "%w", err)
}

// wrapGitError converts an error from package git to a [fault.Error].
func wrapGitError(err error) error {
	var gitErr *git.Error
	if !errors.As(err, &gitErr) {
		return err
	}
	reason, ok := buildReasons[gitErr.Reason]
	if !ok {
		reason = string(gitErr.Reason)
	}
	if reason == ReasonAddress {
		return fault.Refused(reason, gitErr.Remedy, "clone %s", gitErr.Message)
	}
	return fault.Failed(reason, gitErr.Remedy, "clone %s", gitErr.Message)
}
