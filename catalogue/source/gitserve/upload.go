package gitserve

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"

	"github.com/go-git/go-git/v5/plumbing"
	"github.com/go-git/go-git/v5/plumbing/format/pktline"
	"github.com/go-git/go-git/v5/plumbing/object"
	"github.com/go-git/go-git/v5/plumbing/protocol/packp"
	"github.com/go-git/go-git/v5/plumbing/protocol/packp/capability"
	"github.com/go-git/go-git/v5/plumbing/protocol/packp/sideband"
	"github.com/go-git/go-git/v5/plumbing/storer"
	"github.com/go-git/go-git/v5/storage/filesystem"

	"github.com/mesh-control/mesh/internal/git"
)

// serveRefs responds with the ref advertisement.
func serveRefs(w http.ResponseWriter, _ *http.Request, repository *filesystem.Storage) error {
	if err := git.CheckFormat("this repository", repository); err != nil {
		return writeErrorLine(w, err)
	}
	refs, err := advertisedRefs(repository)
	if err != nil {
		return err
	}
	refs.Prefix = [][]byte{[]byte("# service=" + service), pktline.Flush}
	w.Header().Set("Content-Type", "application/x-"+service+"-advertisement")
	return refs.Encode(w)
}

// writeErrorLine sends an error as an ERR pkt-line, which git prints to the user.
func writeErrorLine(w http.ResponseWriter, cause error) error {
	w.Header().Set("Content-Type", "application/x-"+service+"-advertisement")
	lines := pktline.NewEncoder(w)
	if err := errors.Join(lines.EncodeString("# service="+service+"\n"), lines.Flush()); err != nil {
		return err
	}
	return (&pktline.ErrorLine{Text: cause.Error()}).Encode(w)
}

func advertisedRefs(repository *filesystem.Storage) (*packp.AdvRefs, error) {
	refs := packp.NewAdvRefs()
	for _, c := range []capability.Capability{
		capability.Shallow, capability.Sideband64k, capability.NoProgress, capability.OFSDelta, capability.Filter, capability.AllowReachableSHA1InWant,
	} {
		if err := refs.Capabilities.Set(c); err != nil {
			return nil, err
		}
	}
	all, err := repository.IterReferences()
	if err != nil {
		return nil, fmt.Errorf("list git refs: %w", err)
	}
	defer all.Close()
	err = all.ForEach(func(ref *plumbing.Reference) error {
		if ref.Type() != plumbing.HashReference || ref.Name() == plumbing.HEAD {
			return nil
		}
		refs.References[ref.Name().String()] = ref.Hash()
		if tag, err := object.GetTag(repository, ref.Hash()); err == nil {
			if commit, err := tag.Commit(); err == nil {
				refs.Peeled[ref.Name().String()] = commit.Hash
			}
		}
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("list git refs: %w", err)
	}
	return refs, advertiseHead(repository, refs)
}

func advertiseHead(repository *filesystem.Storage, refs *packp.AdvRefs) error {
	head, err := repository.Reference(plumbing.HEAD)
	if err != nil {
		return nil //nolint:nilerr // the other refs are usable without HEAD
	}
	if head.Type() == plumbing.SymbolicReference {
		if _, exists := refs.References[head.Target().String()]; !exists {
			return nil
		}
		if err := refs.AddReference(head); err != nil {
			return err
		}
		head, err = storer.ResolveReference(repository, head.Target())
		if err != nil {
			return fmt.Errorf("resolve HEAD: %w", err)
		}
	}
	hash := head.Hash()
	refs.Head = &hash
	return nil
}

// uploadPackRequest is a parsed upload-pack request: the client's wants, haves and shallow commits.
type uploadPackRequest struct {
	packp.UploadRequest
	haves []plumbing.Hash // the client's "have" commits that also exist in this repository
	done  bool
	// expectsAck reports whether the response must contain an ACK or NAK. It is false for the first request
	// of a shallow fetch, which has only a "want" section. That request just asks where the history will be
	// cut off, and git fails if it gets an ACK or NAK.
	expectsAck bool
}

var errProtocol = errors.New("invalid upload-pack request")

func readUploadPackRequest(r io.Reader, repository *filesystem.Storage) (*uploadPackRequest, error) {
	n := &uploadPackRequest{UploadRequest: *packp.NewUploadRequest()}
	if err := n.decodeWants(r); err != nil {
		return nil, fmt.Errorf("%w: %w", errProtocol, err)
	}
	if depth, ok := n.Depth.(packp.DepthCommits); !ok || depth < 0 {
		return nil, fmt.Errorf("%w: the depth of a shallow fetch must be a number of commits", errProtocol)
	}
	lines := pktline.NewScanner(r)
	for lines.Scan() {
		n.expectsAck = true
		line := bytes.TrimSpace(lines.Bytes())
		switch hash, isHave := bytes.CutPrefix(line, []byte("have ")); {
		case isHave:
			have := plumbing.NewHash(string(hash))
			if repository.HasEncodedObject(have) == nil {
				n.haves = append(n.haves, have)
			}
		case bytes.Equal(line, []byte("done")):
			n.done = true
			return n, nil
		}
	}
	return n, lines.Err()
}

// decodeWants reads the first section of a request. It takes out the filter, which go-git cannot decode.
func (n *uploadPackRequest) decodeWants(r io.Reader) error {
	var section bytes.Buffer
	others := pktline.NewEncoder(&section)
	lines := pktline.NewScanner(r)
	for lines.Scan() && len(lines.Bytes()) > 0 {
		if filter, found := bytes.CutPrefix(lines.Bytes(), []byte("filter ")); found {
			n.Filter = packp.Filter(bytes.TrimSpace(filter))
		} else if err := others.Encode(lines.Bytes()); err != nil {
			return err
		}
	}
	if err := lines.Err(); err != nil {
		return err
	}
	if err := others.Flush(); err != nil {
		return err
	}
	return n.Decode(&section)
}

// serveUploadPack handles a git fetch request. It acknowledges the client's "have" lines and, once the client
// has sent "done", sends the packfile. This server does not offer multi_ack, so it sends a single ACK or NAK;
// see gitprotocol-pack(5).
func serveUploadPack(w http.ResponseWriter, r *http.Request, repository *filesystem.Storage) error {
	content, err := requestBody(r)
	if err != nil {
		return err
	}
	n, err := readUploadPackRequest(content, repository)
	if err != nil {
		return err
	}
	if err := checkWantsReachable(repository, n.Wants); err != nil {
		return err
	}
	selected, err := selectObjectsToSend(repository, n)
	if err != nil {
		return err
	}
	w.Header().Set("Content-Type", "application/x-"+service+"-result")
	if depth, _ := n.Depth.(packp.DepthCommits); depth > 0 {
		if err := selected.shallow.Encode(w); err != nil {
			return err
		}
	}
	if !n.expectsAck {
		return nil
	}
	lines := pktline.NewEncoder(w)
	if len(n.haves) > 0 {
		err = lines.Encodef("ACK %s\n", n.haves[0])
	} else {
		err = lines.EncodeString("NAK\n")
	}
	if err != nil || !n.done {
		return err
	}
	if !n.Capabilities.Supports(capability.Sideband64k) {
		return writePack(r.Context(), w, repository, selected.objects)
	}
	if err := writePack(r.Context(), packBand{lines}, repository, selected.objects); err != nil {
		return err
	}
	return lines.Flush()
}

// packBand writes packfile data to the data channel of git's side-band protocol. go-git's sideband.Muxer
// fails on large writes, because it leaves no room for each packet's length prefix.
type packBand struct{ lines *pktline.Encoder }

func (b packBand) Write(p []byte) (written int, err error) {
	for chunk := range slices.Chunk(p, pktline.MaxPayloadSize-1) {
		if err := b.lines.Encode(sideband.PackData.WithPayload(chunk)); err != nil {
			return written, err
		}
		written += len(chunk)
	}
	return written, nil
}

// maxAncestorSearch limits the commits visited to check that a requested commit is reachable from a ref.
const maxAncestorSearch = 10_000

// checkWantsReachable checks that every object the client requests (a git "want") is in the history of some
// ref. This rejects objects that a force push removed. Ancestors of a ref's tip are allowed, because the ref
// may have advanced since the client read it.
func checkWantsReachable(repository *filesystem.Storage, wants []plumbing.Hash) error {
	refs, err := advertisedRefs(repository)
	if err != nil {
		return err
	}
	tips := map[plumbing.Hash]bool{}
	for name, hash := range refs.References {
		tips[hash] = true
		if peeled, ok := refs.Peeled[name]; ok {
			tips[peeled] = true
		}
	}
	if refs.Head != nil {
		tips[*refs.Head] = true
	}
	missing := map[plumbing.Hash]bool{}
	for _, want := range wants {
		if !tips[want] {
			missing[want] = true
		}
	}
	if len(missing) == 0 {
		return nil
	}
	wantsFiles := slices.ContainsFunc(wants, func(want plumbing.Hash) bool { // as a partial clone does
		_, err := repository.EncodedObject(plumbing.BlobObject, want)
		return err == nil
	})
	files := &treeWalk{repository: repository, seen: map[plumbing.Hash]bool{}}
	seen := map[plumbing.Hash]bool{}
	queue := make([]plumbing.Hash, 0, len(tips))
	for tip := range tips {
		queue = append(queue, tip)
	}
	for len(queue) > 0 && len(missing) > 0 && len(seen) < maxAncestorSearch {
		hash := queue[0]
		queue = queue[1:]
		delete(missing, hash)
		commit, err := object.GetCommit(repository, hash)
		if err != nil || seen[hash] {
			continue // a tag or a blob has no ancestors
		}
		seen[hash] = true
		queue = append(queue, commit.ParentHashes...)
		if !wantsFiles {
			continue
		}
		files.found = nil
		if err := files.walkTree(commit.TreeHash); err != nil {
			return err
		}
		for _, found := range files.found {
			delete(missing, found)
		}
	}
	if len(missing) > 0 {
		return fmt.Errorf("%w: requested object is not reachable from any ref", errProtocol)
	}
	return nil
}
