package diskimage

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"

	"github.com/mesh-control/mesh/schema"
)

// headerSize is the number of bytes that [inspect] needs.
const headerSize = 512

// Offsets and flags of the qcow2 header; see docs/interop/qcow2 in QEMU's source.
const (
	qcowVersion       = 4
	qcowBackingOffset = 8
	qcowSize          = 24
	qcowEncryption    = 32
	qcowIncompatible  = 72

	qcowCorrupt  = 1 << 1
	qcowDataFile = 1 << 2
)

var errNoDisk = errors.New("it is neither qcow2 nor a raw disk with a partition table")

// Format returns the format of a disk, or "" for any other file. It fails for a disk that no machine may use.
func Format(file io.ReaderAt) (string, error) {
	header := make([]byte, headerSize)
	_, err := file.ReadAt(header, 0)
	var format string
	if err == nil {
		format, _, err = inspect(header, 0)
	}
	if errors.Is(err, io.EOF) || errors.Is(err, errNoDisk) {
		return "", nil
	}
	return format, err
}

// inspect returns the format of a disk image and its size as a guest sees it.
func inspect(header []byte, fileSize int64) (format string, size int64, _ error) {
	switch {
	case len(header) < headerSize:
		return "", 0, fmt.Errorf("it has only %d bytes", len(header))
	case bytes.HasPrefix(header, []byte("QFI\xfb")):
		size, err := inspectQCOW2(header)
		return schema.DiskQCOW2, size, err
	case header[510] != 0x55 || header[511] != 0xaa: // both MBR and GPT disks have this signature
		return "", 0, errNoDisk
	}
	return schema.DiskRaw, fileSize, nil
}

// inspectQCOW2 refuses a header that names another file, which QEMU would open and show to the guest.
func inspectQCOW2(header []byte) (int64, error) {
	version, size := binary.BigEndian.Uint32(header[qcowVersion:]), binary.BigEndian.Uint64(header[qcowSize:])
	var incompatible uint64
	if version == 3 {
		incompatible = binary.BigEndian.Uint64(header[qcowIncompatible:])
	}
	switch {
	case version != 2 && version != 3:
		return 0, fmt.Errorf("it has the unsupported qcow version %d", version)
	case binary.BigEndian.Uint64(header[qcowBackingOffset:]) != 0:
		return 0, errors.New("it has a backing file")
	case incompatible&qcowDataFile != 0:
		return 0, errors.New("it has an external data file")
	case incompatible&qcowCorrupt != 0:
		return 0, errors.New("it is marked as corrupt")
	case binary.BigEndian.Uint32(header[qcowEncryption:]) != 0:
		return 0, errors.New("it is encrypted")
	case size == 0 || size > math.MaxInt64:
		return 0, fmt.Errorf("it has the invalid size %d", size)
	}
	return int64(size), nil
}
