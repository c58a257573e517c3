package git

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/go-git/go-git/v5/plumbing"
	"github.com/go-git/go-git/v5/plumbing/format/idxfile"
	"github.com/go-git/go-git/v5/plumbing/format/packfile"
)

// maxDelta is the maximum size of an object that a git delta reads or produces. Applying a delta holds both
// objects in memory. For comparison, Git by default creates deltas for objects of up to 512 MiB.
const maxDelta = 128 << 20

// maxBaseBytes limits the total size of the base objects held in memory for git deltas that have not been
// applied yet.
const maxBaseBytes = 4 * maxDelta

// maxInflation limits a pack's uncompressed size, as a multiple of Config.MaxBytes. The uncompressed data is
// only hashed, not stored.
const maxInflation = 16

// spillFactor limits the blobs unpacked to temporary files to spillFactor * Config.MemoryBytes in total.
// Otherwise a small packfile could expand to fill the disk. A packfile that exceeds the limit stays packed
// and is read through an index.
const spillFactor = 16

// unpacker decodes a git packfile in two passes. The first pass hashes the non-delta objects as they arrive.
// The second pass reconstructs the objects stored as deltas.
//
// If the memory field is set, objects are kept in memory, except that large blobs go to separate files.
// Otherwise the objects stay in the packfile, and the unpacker only builds an index.
type unpacker struct {
	ctx       context.Context //nolint:containedctx // an unpacker is used for only one pack
	address   string
	pack      *packReader
	memory    *objectStore // nil when only building an index
	remaining int64        // remaining size limit for unpacked objects, in bytes; objects kept in memory have a separate limit
	baseBytes int64        // bytes of objects kept in memory because unresolved deltas are based on them; see resolveDeltas
	index     idxfile.Writer
	all       []*packedObject                   // every object in the pack, sorted by offset
	hashQueue chan hashJob                      // objects to hash in the background; nil if hashing is synchronous
	refDeltas map[plumbing.Hash][]*packedObject // unresolved deltas, by the hash of their base
}

// packedObject is one object of the pack.
type packedObject struct {
	objectHeader
	hash    plumbing.Hash   // zero until computed
	content []byte          // decompressed object or delta; nil if not in memory
	file    string          // path of the content, if spilled to a file
	deltas  []*packedObject // deltas that use this object as their base
}

// unpackToStore unpacks a streamed git pack into an object store. The store keeps small objects in memory and
// large ones in temporary files. The error is errStoreFull if the memory limit is reached or the files would
// exceed maxBytes.
func unpackToStore(ctx context.Context, address string, maxBytes int64, source io.Reader, memory *objectStore) error {
	u := &unpacker{
		ctx: ctx, address: address, pack: newPackReader(source), memory: memory,
		remaining: maxBytes, refDeltas: map[plumbing.Hash][]*packedObject{},
	}
	_, err := u.readPackAndResolveDeltas()
	return err
}

// indexPack moves a pack file into dir/objects/pack and writes its index, so that dir can be opened as a
// repository.
func indexPack(ctx context.Context, address string, maxBytes int64, file *os.File, dir string) error {
	u := &unpacker{
		ctx: ctx, address: address, pack: newPackReader(&contextFile{file, ctx}),
		remaining: maxBytes, refDeltas: map[plumbing.Hash][]*packedObject{},
	}
	if err := u.pack.seek(0); err != nil {
		return err
	}
	sum, err := u.readPackAndResolveDeltas()
	if err != nil {
		return err
	}
	if err := u.index.OnFooter(sum); err != nil {
		return err
	}
	found, err := u.index.Index()
	if err != nil {
		return err
	}
	packs := filepath.Join(dir, "objects", "pack")
	if err := os.MkdirAll(packs, 0o700); err != nil {
		return err
	}
	name := filepath.Join(packs, "pack-"+sum.String())
	if err := os.Rename(file.Name(), name+".pack"); err != nil {
		return err
	}
	out, err := os.Create(name + ".idx")
	if err != nil {
		return err
	}
	_, err = idxfile.NewEncoder(out).Encode(found)
	return errors.Join(err, out.Close())
}

// contextFile is a file whose reads fail once ctx is done, so that unpacking a huge object can be cancelled.
type contextFile struct {
	*os.File
	ctx context.Context //nolint:containedctx // lives for one pack
}

func (i *contextFile) Read(b []byte) (int, error) {
	if err := i.ctx.Err(); err != nil {
		return 0, err
	}
	return i.File.Read(b)
}

func (u *unpacker) readPackAndResolveDeltas() (sum plumbing.Hash, err error) {
	count, err := u.pack.readHeader()
	if err != nil {
		return sum, err
	}
	finish := u.startHasher()
	defer func() { err = cmp.Or(err, finish()) }()
	for range count {
		if err := u.scanObject(); err != nil {
			return sum, err
		}
	}
	if sum, err = u.pack.readChecksum(); err != nil {
		return sum, err
	}
	if len(u.refDeltas) > 0 { // ref deltas identify their base by hash, so hashing must finish first
		if err := finish(); err != nil {
			return sum, err
		}
	}
	for _, object := range u.all {
		if object.kind.IsDelta() {
			continue
		}
		if err := u.resolveDeltas(object); err != nil {
			return sum, err
		}
	}
	if len(u.refDeltas) > 0 {
		return sum, fmt.Errorf("the Git pack has deltas against %d objects that it does not contain: %w", len(u.refDeltas), plumbing.ErrObjectNotFound)
	}
	return sum, nil
}

// hashJob is an object waiting to be hashed.
type hashJob struct {
	object   *packedObject
	resolved *resolvedObject
}

// startHasher moves the hashing of git objects to a background goroutine, because hashing takes about a
// quarter of the unpacking time. Calling finish waits until all queued objects are hashed. Any later objects
// are hashed synchronously.
func (u *unpacker) startHasher() (finish func() error) {
	if u.memory == nil {
		return func() error { return nil }
	}
	u.hashQueue = make(chan hashJob, 64)
	done := make(chan error)
	go func() {
		var firstErr error
		for job := range u.hashQueue {
			if firstErr == nil {
				firstErr = u.hashAndStore(job)
			}
		}
		done <- firstErr
	}()
	return sync.OnceValue(func() error {
		close(u.hashQueue)
		defer func() { u.hashQueue = nil }()
		return <-done
	})
}

// scanObject reads the next object from the git packfile. If the object is stored in full, it is hashed. If
// it is stored as a delta, it is queued for resolveDeltas.
func (u *unpacker) scanObject() error {
	if err := u.ctx.Err(); err != nil {
		return err
	}
	next, err := u.pack.nextEntry()
	if err != nil {
		return err
	}
	object := &packedObject{objectHeader: next}
	switch next.kind {
	case plumbing.OFSDeltaObject:
		at, ok := slices.BinarySearchFunc(u.all, next.baseOffset, func(p *packedObject, offset int64) int { return cmp.Compare(p.offset, offset) })
		if !ok {
			return plumbing.ErrObjectNotFound
		}
		u.all[at].deltas = append(u.all[at].deltas, object)
	case plumbing.REFDeltaObject:
		u.refDeltas[next.baseHash] = append(u.refDeltas[next.baseHash], object)
	}
	u.all = append(u.all, object)
	if u.memory == nil {
		return u.indexObject(object)
	}
	if err := u.reserveBytes(next.kind, next.size); err != nil {
		return err
	}
	if u.shouldSpillToFile(next.kind, next.size) {
		return u.spillObjectToFile(object, next.kind, next.size, func(w io.Writer) error { return u.pack.decompressObjectTo(w, next.size) })
	}
	if object.content, err = u.pack.readObject(next.size); err != nil || next.kind.IsDelta() {
		return err
	}
	return u.submitObjectForHashing(object, &resolvedObject{kind: next.kind, size: next.size, content: object.content})
}

// shouldSpillToFile reports whether an object is stored in a file instead of in memory.
func (u *unpacker) shouldSpillToFile(kind plumbing.ObjectType, size int64) bool {
	return u.memory != nil && kind == plumbing.BlobObject && size >= spillThreshold
}

// spillObjectToFile stores a git object in a file instead of in memory, and queues the object for hashing.
func (u *unpacker) spillObjectToFile(object *packedObject, kind plumbing.ObjectType, size int64, write func(io.Writer) error) error {
	file, err := u.memory.createSpillFile(object.offset)
	if err != nil {
		return err
	}
	if err := errors.Join(write(file), file.Close()); err != nil {
		return err
	}
	object.file = file.Name()
	return u.submitObjectForHashing(object, &resolvedObject{kind: kind, size: size, file: object.file})
}

// indexObject hashes and indexes an object without storing it. It skips deltas, which resolveDeltas indexes
// later.
func (u *unpacker) indexObject(object *packedObject) error {
	if object.kind.IsDelta() {
		if object.size > maxDelta {
			return u.deltaTooLargeError(object.size)
		}
		return u.pack.decompressObjectTo(io.Discard, object.size)
	}
	if err := u.reserveBytes(object.kind, object.size); err != nil {
		return err
	}
	hasher := plumbing.NewHasher(object.kind, object.size)
	if err := u.pack.decompressObjectTo(hasher, object.size); err != nil {
		return err
	}
	object.hash = hasher.Sum()
	u.index.Add(object.hash, uint64(object.offset), 0)
	return nil
}

// reserveBytes subtracts a git object's size from the remaining memory or disk budget before the object is
// unpacked. It fails if the object does not fit.
func (u *unpacker) reserveBytes(kind plumbing.ObjectType, size int64) error {
	if u.memory != nil && !u.shouldSpillToFile(kind, size) {
		return u.memory.reserveMemory(size)
	}
	if u.memory != nil {
		if err := u.memory.reserveMemory(0); err != nil { // the content goes to disk, so reserve only the fixed per-object overhead
			return err
		}
	}
	if u.remaining -= size; size >= 0 && u.remaining >= 0 {
		return nil
	}
	if u.memory != nil {
		return errStoreFull
	}
	return Errorf(TooLarge, "%s: unpacked files exceed the size limit", u.address)
}

func (u *unpacker) deltaTooLargeError(size int64) error {
	return Errorf(TooLarge, "%s: unpacking a Git delta needs an object of %d bytes; the limit for delta-compressed files is %d", u.address, size, maxDelta)
}

// submitObjectForHashing queues a git object to be hashed and stored in the background. If no background
// hasher is running, it does the work itself.
func (u *unpacker) submitObjectForHashing(object *packedObject, resolved *resolvedObject) error {
	job := hashJob{object, resolved}
	if u.hashQueue == nil {
		return u.hashAndStore(job)
	}
	u.hashQueue <- job
	return nil
}

func (u *unpacker) hashAndStore(job hashJob) error {
	content, err := job.resolved.Reader()
	if err != nil {
		return err
	}
	defer content.Close()
	hasher := plumbing.NewHasher(job.resolved.kind, job.resolved.size)
	if _, err := io.Copy(hasher, content); err != nil {
		return err
	}
	job.resolved.hash = hasher.Sum()
	job.object.hash = job.resolved.hash
	if u.memory == nil {
		u.index.Add(job.object.hash, uint64(job.object.offset), 0)
		return nil
	}
	_, err = u.memory.SetEncodedObject(job.resolved)
	return err
}

// pendingDelta is a delta together with the content of its base.
type pendingDelta struct {
	delta *packedObject
	kind  plumbing.ObjectType
	base  []byte
	last  bool // true if this is the last delta that needs the base object
}

// resolveDeltas applies every delta that depends directly or indirectly on root. It holds in memory only the
// current result, its base, and the bases that other pending deltas still need.
func (u *unpacker) resolveDeltas(root *packedObject) error {
	root.deltas = append(root.deltas, u.takeRefDeltas(root)...)
	if len(root.deltas) == 0 {
		return nil
	}
	content, err := u.readPackEntry(root)
	if err != nil {
		return err
	}
	var stack []pendingDelta
	push := func(parent *packedObject, base []byte) error {
		if len(parent.deltas) == 0 {
			return nil
		}
		if u.baseBytes += int64(len(base)); u.baseBytes > maxBaseBytes {
			return Errorf(TooLarge, "fetch %s: resolving deltas in the git pack exceeds the memory limit", u.address)
		}
		// A delta can itself be the base of other deltas. Push the deltas with the fewest dependents last, so
		// that they are applied first. This frees the parent object's memory sooner.
		slices.SortStableFunc(parent.deltas, func(a, b *packedObject) int { return cmp.Compare(len(b.deltas), len(a.deltas)) })
		for i, delta := range parent.deltas {
			stack = append(stack, pendingDelta{delta, root.kind, base, i == 0})
		}
		return nil
	}
	if err := push(root, content); err != nil {
		return err
	}
	for len(stack) > 0 {
		next := stack[len(stack)-1]
		stack[len(stack)-1] = pendingDelta{} // let the base be garbage collected
		stack = stack[:len(stack)-1]
		if next.last {
			u.baseBytes -= int64(len(next.base))
		}
		resolved, err := u.applyDelta(next)
		if err != nil {
			return err
		}
		if err := u.storeDeltaResult(next.delta, resolved); err != nil {
			return err
		}
		next.delta.deltas = append(next.delta.deltas, u.takeRefDeltas(next.delta)...)
		if err := push(next.delta, resolved.content); err != nil {
			return err
		}
	}
	return nil
}

// storeDeltaResult stores a git object that was reconstructed from a delta. A large object goes to a file
// instead of memory.
func (u *unpacker) storeDeltaResult(object *packedObject, resolved *resolvedObject) error {
	if !u.shouldSpillToFile(resolved.kind, resolved.size) {
		return u.submitObjectForHashing(object, resolved)
	}
	return u.spillObjectToFile(object, resolved.kind, resolved.size, func(w io.Writer) error {
		_, err := w.Write(resolved.content)
		return err
	})
}

// takeRefDeltas returns the git deltas whose base is object, and removes them from u.refDeltas.
//
// The early return avoids a data race: when u.refDeltas is empty, another goroutine may still be computing
// object.hash.
func (u *unpacker) takeRefDeltas(object *packedObject) []*packedObject {
	if len(u.refDeltas) == 0 {
		return nil
	}
	claimed := u.refDeltas[object.hash]
	delete(u.refDeltas, object.hash)
	return claimed
}

// applyDelta returns the object that a delta produces.
func (u *unpacker) applyDelta(d pendingDelta) (*resolvedObject, error) {
	if err := u.ctx.Err(); err != nil {
		return nil, err
	}
	delta, err := u.readPackEntry(d.delta)
	if err != nil {
		return nil, err
	}
	d.delta.content = nil // free the cached delta, which is applied only once
	// A delta starts with the sizes of its base and its result.
	base, n := binary.Uvarint(delta)
	size, m := binary.Uvarint(delta[max(n, 0):])
	if n <= 0 || m <= 0 || base != uint64(len(d.base)) {
		return nil, packfile.ErrInvalidDelta
	}
	if size > maxDelta {
		return nil, u.deltaTooLargeError(int64(size))
	}
	if err := u.reserveBytes(d.kind, int64(size)); err != nil {
		return nil, err
	}
	content, err := patchDelta(d.base, delta[n+m:], int(size))
	return &resolvedObject{kind: d.kind, size: int64(size), content: content}, err
}

// readPackEntry returns the decompressed data of a pack entry. If the entry is a delta, it is returned
// without being applied to its base object.
func (u *unpacker) readPackEntry(object *packedObject) ([]byte, error) {
	if object.content != nil {
		return object.content, nil
	}
	if object.size > maxDelta {
		return nil, u.deltaTooLargeError(object.size)
	}
	if object.file != "" {
		return os.ReadFile(object.file)
	}
	if err := u.pack.seek(object.offset); err != nil {
		return nil, err
	}
	if _, err := u.pack.nextEntry(); err != nil {
		return nil, err
	}
	return u.pack.readObject(object.size)
}
