package inspect

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/builder/archive"
	"github.com/mesh-control/mesh/builder/clone"
	"github.com/mesh-control/mesh/builder/fault"
	"github.com/mesh-control/mesh/internal/git"
	"github.com/mesh-control/mesh/internal/protocol/inspection"
	"github.com/mesh-control/mesh/internal/textfile"
	"github.com/mesh-control/mesh/schema"
)

// The limits of a repository without [inspection.Request.BuildLimits].
const (
	maxRemoteProject = 100 << 20 // of the download, and of the files
	maxRemoteFiles   = 20_000
)

// fetchFiles writes the files of a repository's commit to root, and downloads into its parent. It needs git only for a private
// repository, whose credential is the user's.
func (i Inspector) fetchFiles(ctx context.Context, in inspection.Request, root string) error {
	request := clone.Request{
		Repository: in.Repository, Ref: in.Ref, Credential: in.Credential, Directory: filepath.Dir(root),
		Limit: cmp.Or(i.Limit, clone.DefaultLimit), Policy: i.Policy,
	}
	if !in.BuildLimits {
		request.Limit, request.Policy = min(request.Limit, maxRemoteProject), publicAddresses{i.Policy}
	}
	commit, err := clone.Get(ctx, request)
	if err != nil {
		if i.Local && cloneWithGit(ctx, in, root) == nil {
			return nil
		}
		return fetchError(err)
	}
	defer commit.Close()
	entries, err := commit.Entries("")
	if err != nil {
		return err
	}
	// A link could lead out of the copy, and is not needed to tell what the project is. Nor is a .git, which git would obey.
	entries = slices.DeleteFunc(entries, func(e archive.Entry) bool {
		return e.Kind == archive.Link || slices.Contains(strings.Split(strings.ToLower(e.Name), "/"), ".git")
	})
	if !in.BuildLimits {
		if err := shrinkCopy(ctx, entries); err != nil {
			return err
		}
	}
	return copyEntries(ctx, entries, root, request.Limit)
}

// copyEntries reads the entries in the caller's goroutine, so that none is read after it returns or panics.
func copyEntries(ctx context.Context, entries []archive.Entry, root string, limit int64) error {
	reader, writer := io.Pipe()
	defer writer.Close()
	defer context.AfterFunc(ctx, func() { reader.CloseWithError(ctx.Err()) })()
	unpacked := make(chan error, 1)
	go func() {
		err := archive.Unpack(reader, root, limit, 0)
		reader.CloseWithError(err)
		unpacked <- err
	}()
	writer.CloseWithError(archive.PackContext(writer, entries))
	err := <-unpacked
	return cmp.Or(ctx.Err(), err)
}

const cloneItYourself = "clone it yourself and run mesh launch in the clone"

var errTooLarge = &schema.LaunchError{Message: "the repository is too large to inspect", Hints: []string{"run mesh launch with its URL"}}

// shrinkCopy empties the binary files, such as images. They take most of the room, and only their names describe the project.
func shrinkCopy(ctx context.Context, entries []archive.Entry) error {
	if len(entries) > maxRemoteFiles {
		return errTooLarge
	}
	start, total := make([]byte, 8<<10), int64(0)
	for i, entry := range entries {
		if total += entry.Size; entry.Size <= int64(len(start)) {
			continue
		}
		if err := ctx.Err(); err != nil {
			return err
		}
		file, err := entry.Open()
		if err != nil {
			return err
		}
		_, err = io.ReadFull(file, start)
		if err = errors.Join(err, file.Close()); err != nil {
			return err
		}
		if slices.Contains(textfile.ToUTF8(start), 0) {
			entries[i], total = archive.Text(entry.Name, ""), total-entry.Size
			entries[i].Kind = entry.Kind
		}
	}
	if total > maxRemoteProject {
		return errTooLarge
	}
	return nil
}

func fetchError(err error) error {
	failure := &schema.LaunchError{Message: err.Error(), Hints: []string{"check the URL, or " + cloneItYourself}}
	if cause, ok := errors.AsType[*fault.Error](err); ok {
		switch cause.Reason {
		case clone.ReasonAuthentication:
			failure.Option, failure.Hints = schema.OptionCredential, []string{"use a credential that can read this repository and has not expired"}
		case clone.ReasonHostKey:
			failure.Option, failure.Hints = schema.OptionHostKeys, []string{cause.Remedy}
		case string(git.RepositoryNotFound), string(git.CertificateUnknown), string(git.UnsupportedFormat):
			failure.Hints = []string{cause.Remedy}
		case clone.ReasonRef:
			failure.Option = schema.OptionRef
		case string(git.RefAmbiguous):
			failure.Option = schema.OptionRef
			failure.Hints = []string{cause.Remedy}
		}
	}
	return failure
}

func cloneWithGit(ctx context.Context, in inspection.Request, root string) error {
	args := []string{"clone", "--quiet", "--depth=1", "--recurse-submodules"}
	if in.Ref != "" {
		args = append(args, "--branch="+in.Ref)
	}
	git := exec.CommandContext(ctx, "git", append(args, "--", in.Repository, root)...)
	git.Env = append(os.Environ(), "GIT_TERMINAL_PROMPT=0")
	return git.Run()
}

// publicAddresses implements [clone.AddressPolicy]. A repository's authors must not reach the builder's private networks.
type publicAddresses struct {
	build clone.AddressPolicy // also applies; may be nil
}

var sharedAddressSpace = netip.MustParsePrefix("100.64.0.0/10")

func (p publicAddresses) CheckAddress(ctx context.Context, to netip.AddrPort) error {
	if address := to.Addr().Unmap(); !address.IsGlobalUnicast() || address.IsPrivate() || sharedAddressSpace.Contains(address) {
		return errors.New("it is not public; to launch this repository, run mesh launch")
	}
	if p.build != nil {
		return p.build.CheckAddress(ctx, to)
	}
	return nil
}
