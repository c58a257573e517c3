// Package layout adds cloud-init's partition to a disk that holds an operating system's image.
package layout

import (
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"math"
	"os"
	"slices"

	"github.com/diskfs/go-diskfs/backend/file"
	"github.com/diskfs/go-diskfs/filesystem/fat12"
	"github.com/diskfs/go-diskfs/partition/gpt"
	"github.com/diskfs/go-diskfs/partition/mbr"

	"github.com/mesh-control/mesh/internal/protocol/netboot"
)

const (
	sectorSize = netboot.SectorSize
	mebibyte   = 1 << 20
	seedSize   = 4 * mebibyte
	seedLabel  = "CIDATA"
)

// table is a partition table with an unused entry.
type table struct {
	gpt  *gpt.Table // nil for an MBR
	mbr  *mbr.Table
	free int   // number of the unused entry, from 1
	end  int64 // offset at which the last partition ends
}

// Check returns an error unless [AddSeed] will work on a disk that the raw image is written to.
func Check(image *os.File, size int64) error {
	t, err := readTable(image)
	if err == nil && t.end > size {
		return fmt.Errorf("the image is truncated: it has %d bytes, but its partitions need %d", size, t.end)
	}
	return err
}

func readTable(disk *os.File) (t table, err error) {
	if t.mbr, err = mbr.Read(disk, sectorSize, sectorSize); err != nil {
		return t, fmt.Errorf("the image has no partition table: %w", err)
	}
	used, entries := map[int]bool{}, len(t.mbr.Partitions)
	if slices.ContainsFunc(t.mbr.Partitions, func(p *mbr.Partition) bool { return p.Type == mbr.GPTProtective }) {
		if t.gpt, entries, err = readGPT(disk); err != nil {
			return t, fmt.Errorf("the image's GPT is damaged: %w", err)
		}
		for _, p := range t.gpt.Partitions {
			used[p.Index], t.end = true, max(t.end, int64(min(p.End, math.MaxInt64/sectorSize-1)+1)*sectorSize)
		}
	} else {
		for _, p := range t.mbr.Partitions {
			if p.Type != mbr.Empty {
				used[p.Index], t.end = true, max(t.end, (int64(p.Start)+int64(p.Size))*sectorSize)
			}
		}
	}
	for t.free = 1; used[t.free]; t.free++ {
	}
	switch {
	case len(used) == 0:
		return t, errors.New("the image has no partitions")
	case t.free > entries:
		return t, errors.New("the image's partition table has no unused entry for cloud-init's partition")
	}
	return t, nil
}

// readGPT accepts only the usual geometry. The library allocates what the header specifies, and writes the array to sector 2.
func readGPT(disk *os.File) (_ *gpt.Table, entries int, _ error) {
	header := make([]byte, sectorSize)
	if _, err := disk.ReadAt(header, sectorSize); err != nil {
		return nil, 0, err
	}
	order := binary.LittleEndian
	start, count, size := order.Uint64(header[72:]), order.Uint32(header[80:]), order.Uint32(header[84:])
	if start != 2 || count == 0 || count > 1024 || count%4 != 0 || size != 128 {
		return nil, 0, fmt.Errorf("it specifies %d entries of %d bytes at sector %d", count, size, start)
	}
	t, err := gpt.Read(disk, sectorSize, sectorSize)
	if err == nil && t.RecoveredFromBackup {
		err = errors.New("only its backup is valid")
	}
	return t, int(count), err
}

// AddSeed adds a FAT partition with the given files. It is at the end of the disk, so that cloud-init can grow the root
// partition up to it.
func AddSeed(disk *os.File, size int64, files map[string]string) error {
	t, err := readTable(disk)
	if err != nil {
		return err
	}
	limit := size
	if t.gpt == nil {
		limit = min(size, math.MaxUint32*sectorSize)
	}
	start := limit/mebibyte*mebibyte - mebibyte - seedSize // the last MiB has the GPT's backup
	if start < t.end {
		return errors.New("the disk has no room for cloud-init's partition")
	}
	if err := writeFiles(disk, start, files); err != nil {
		return fmt.Errorf("write cloud-init's files: %w", err)
	}
	if t.gpt == nil {
		t.mbr.Partitions[t.free-1] = &mbr.Partition{Type: mbr.Fat12, Start: uint32(start / sectorSize), Size: seedSize / sectorSize}
	} else {
		t.gpt.Partitions = append(t.gpt.Partitions, &gpt.Partition{
			Index: t.free, Start: uint64(start / sectorSize), Size: seedSize, Type: gpt.MicrosoftBasicData, Name: seedLabel,
		})
		t.gpt.Resize(uint64(size))
		t.gpt.ProtectiveMBR = false // the library would drop the boot flag, and overflow above 2 TiB
		if err := t.gpt.Write(disk, size); err != nil {
			return fmt.Errorf("write the GPT: %w", err)
		}
		if first := t.mbr.Partitions[0]; first.Type == mbr.GPTProtective && t.mbr.Partitions[1].Type == mbr.Empty {
			first.Size = uint32(min(size/sectorSize-1, math.MaxUint32))
		}
	}
	if err := t.mbr.Write(disk, size); err != nil {
		return fmt.Errorf("write the MBR: %w", err)
	}
	return disk.Sync()
}

func writeFiles(disk *os.File, start int64, files map[string]string) error {
	if _, err := disk.WriteAt(make([]byte, seedSize), start); err != nil {
		return err
	}
	fat, err := fat12.Create(file.New(disk, false), seedSize, start, sectorSize, seedLabel, false)
	if err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(files)) {
		f, err := fat.OpenFile("/"+name, os.O_CREATE|os.O_RDWR)
		if err != nil {
			return err
		}
		_, err = f.Write([]byte(files[name]))
		if err := errors.Join(err, f.Close()); err != nil {
			return err
		}
	}
	return nil
}
