package ramdisk

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"unsafe"

	"github.com/klauspost/compress/zstd"
	"github.com/opencontainers/go-digest"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/mesh-control/mesh/cmd/mesh-netboot/internal/netboot/layout"
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/protocol/netboot"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/schema"
)

// zeroChunk is how much of a disk is zeroed between two checks for cancellation.
const zeroChunk = 64 << 20

// erase checks all disks before it writes to any.
func (a *agent) erase(ctx context.Context, order command.Order) error {
	var in netboot.EraseIn
	if err := command.Decode(order.Payload, &in); err != nil {
		return err
	}
	disks, err := a.openInspected(in)
	for _, disk := range disks {
		defer disk.Close()
	}
	if err != nil {
		return fmt.Errorf("%w; nothing was written", err)
	}
	if in.Image == (netboot.Image{}) {
		return zeroDisks(ctx, disks, in.Disks, func(total int64) func(int64) { return a.progress(order.ID, total) })
	}
	body := &download{ctx: ctx, client: a.client, url: a.url("image/" + order.ID), pause: a.Interval}
	defer body.Close()
	if err := writeImage(ctx, disks[0], in.Disks[0].Size, in.Image, body, a.progress(order.ID, 2*in.Image.Size)); err != nil {
		return err
	}
	a.written = in.Disks[0]
	return nil
}

// openInspected opens an order's disks, if the machine and the disks are as they were at the inspection.
func (a *agent) openInspected(in netboot.EraseIn) (disks []*os.File, _ error) {
	installs := in.Image != (netboot.Image{})
	switch uuid := a.machine.uuid(); {
	case len(in.Disks) == 0 || (installs && len(in.Disks) > 1):
		return nil, fmt.Errorf("the order names %d disks", len(in.Disks))
	case uuid != in.UUID:
		return nil, fmt.Errorf("this machine has the UUID %q, but the inspected one had %q", uuid, in.UUID)
	case installs && in.Disks[0].Size < in.Image.Size+netboot.SeedSpace:
		return nil, fmt.Errorf("disk %s is too small for the image", in.Disks[0].Serial)
	}
	for _, want := range in.Disks {
		disk, err := a.machine.openDisk(want)
		if err != nil {
			return disks, err
		}
		disks = append(disks, disk)
		head, err := readHead(disk)
		if err != nil {
			return disks, fmt.Errorf("read disk %s: %w", want.Serial, err)
		}
		if schema.Digest(head) != want.Head {
			return disks, fmt.Errorf("the first MiB of disk %s has changed since the inspection", want.Serial)
		}
	}
	return disks, nil
}

// openDisk opens the only disk with a serial number for writing.
func (m machine) openDisk(want netboot.Disk) (*os.File, error) {
	disks, err := m.disks()
	if err != nil {
		return nil, err
	}
	disks = slices.DeleteFunc(disks, func(d api.HardwareDisk) bool { return d.Serial == "" || d.Serial != want.Serial })
	switch {
	case len(disks) != 1:
		return nil, fmt.Errorf("%d disks have the serial number %q", len(disks), want.Serial)
	case disks[0].Size != want.Size:
		return nil, fmt.Errorf("disk %s has %d bytes, but had %d at the inspection", want.Serial, disks[0].Size, want.Size)
	}
	return os.OpenFile(m.path("dev", disks[0].Name), os.O_RDWR, 0)
}

// writeImage writes the first MiB last, after it has read the rest back. A disk with half an image therefore never boots.
func writeImage(ctx context.Context, disk *os.File, size int64, image netboot.Image, compressed io.Reader, progress func(int64)) error {
	plain, err := zstd.NewReader(compressed, zstd.WithDecoderConcurrency(1))
	if err != nil {
		return err
	}
	defer plain.Close()
	head := make([]byte, min(headSize, image.Size))
	if _, err := io.ReadFull(plain, head); err != nil {
		return fmt.Errorf("download the image: %w; nothing was written", err)
	}
	start, rest := int64(len(head)), image.Size-int64(len(head))
	sum := digest.SHA256.Digester()
	sum.Hash().Write(head)
	for _, step := range []func() error{
		func() error { return writeZeros(disk, 0, headSize) },
		func() error { return writeZeros(disk, size-headSize, headSize) }, // an earlier GPT's backup, and RAID metadata
		func() error { return copyBytes(ctx, io.NewOffsetWriter(disk, start), plain, rest, progress) },
		disk.Sync,
		func() error { return unix.Fadvise(int(disk.Fd()), 0, 0, unix.FADV_DONTNEED) },
		func() error {
			return copyBytes(ctx, sum.Hash(), io.NewSectionReader(disk, start, rest), rest, progress)
		},
		func() error {
			if sum.Digest().String() != image.Digest {
				return fmt.Errorf("the written data has the digest %s instead of %s", sum.Digest(), image.Digest)
			}
			_, err := disk.WriteAt(head, 0)
			return errors.Join(err, disk.Sync())
		},
	} {
		if err := step(); err != nil {
			return fmt.Errorf("write the image: %w; the disk is partly overwritten", err)
		}
	}
	return nil
}

func copyBytes(ctx context.Context, to io.Writer, from io.Reader, size int64, progress func(int64)) error {
	for buffer := make([]byte, 1<<20); size > 0 && ctx.Err() == nil; {
		n, err := io.ReadFull(from, buffer[:min(size, int64(len(buffer)))])
		if err == nil {
			_, err = to.Write(buffer[:n])
		}
		if err != nil {
			return err
		}
		size -= int64(n)
		progress(int64(n))
	}
	return ctx.Err()
}

func zeroDisks(ctx context.Context, disks []*os.File, inspected []netboot.Disk, newProgress func(total int64) func(int64)) error {
	var total int64
	for _, disk := range inspected {
		total += disk.Size
	}
	progress := newProgress(total)
	var group errgroup.Group
	for i, disk := range disks {
		group.Go(func() (err error) {
			for offset := int64(0); offset < inspected[i].Size && err == nil; offset += zeroChunk {
				n := min(zeroChunk, inspected[i].Size-offset)
				err = errors.Join(writeZeros(disk, offset, n), ctx.Err())
				progress(n)
			}
			if err := errors.Join(err, disk.Sync()); err != nil {
				return fmt.Errorf("erase disk %s: %w; it is partly overwritten", inspected[i].Serial, err)
			}
			return nil
		})
	}
	return group.Wait()
}

// writeZeros lets the device do the work if it can.
func writeZeros(disk *os.File, offset, size int64) error {
	span := [2]uint64{uint64(offset), uint64(size)}
	_, _, errno := unix.Syscall(unix.SYS_IOCTL, disk.Fd(), unix.BLKZEROOUT, uintptr(unsafe.Pointer(&span))) //nolint:gosec // the ioctl's argument
	if errno == 0 {
		return nil
	}
	_, err := disk.WriteAt(make([]byte, size), offset)
	return err
}

// configure adds cloud-init's partition to the disk that this operation has written.
func (a *agent) configure(order command.Order) error {
	var in netboot.ConfigureIn
	if err := command.Decode(order.Payload, &in); err != nil {
		return err
	}
	if a.written.Serial == "" || a.seeded {
		return errors.New("no disk is waiting for its configuration")
	}
	text, err := pki.Open(a.privateKey, in.Files)
	if err != nil {
		return err
	}
	var files map[string]string
	if err := json.Unmarshal(text, &files); err != nil {
		return err
	}
	disk, err := a.machine.openDisk(a.written)
	if err != nil {
		return err
	}
	err = errors.Join(layout.AddSeed(disk, a.written.Size, files), disk.Close())
	a.seeded = err == nil
	return err
}
