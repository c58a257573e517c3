package registry

import (
	"archive/tar"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
)

// pieceRecord is the PAX record that has an entry's [Piece] as JSON.
const pieceRecord = "MESH.piece"

// WriteArchive writes a tar archive of everything that export gives to the packer. The same content always gives the same bytes.
func (c *Client) WriteArchive(w io.Writer, export func(*Packer) error) error {
	archive := tar.NewWriter(w)
	err := export(c.NewPacker(func(piece Piece, content io.Reader) error {
		description, err := json.Marshal(piece)
		if err != nil {
			return err
		}
		header := &tar.Header{Name: piece.Repository + "/" + piece.Digest, Mode: 0o600, PAXRecords: map[string]string{pieceRecord: string(description)}}
		if content == nil {
			return archive.WriteHeader(header)
		}
		header.Size = piece.Size
		if err := archive.WriteHeader(header); err != nil {
			return err
		}
		_, err = io.Copy(archive, content)
		return err
	}))
	if err != nil {
		return err
	}
	return archive.Close()
}

// LoadArchive uploads an archive's content to the registry, which verifies its digests. It fails at the first piece that allowed refuses.
func (c *Client) LoadArchive(ctx context.Context, r io.Reader, allowed func(Piece) bool) error {
	archive := tar.NewReader(r)
	for {
		header, err := archive.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return fmt.Errorf("read the archive of images: %w", err)
		}
		var piece Piece
		if err := json.Unmarshal([]byte(header.PAXRecords[pieceRecord]), &piece); err != nil {
			return fmt.Errorf("read %.200q in the archive of images: %w", header.Name, err)
		}
		if !allowed(piece) {
			return fmt.Errorf("the archive of images has the unexpected entry %.200q", header.Name)
		}
		var opened bool
		err = c.Unpack(ctx, piece, func() (io.ReadCloser, error) {
			if opened { // a stream cannot be read again
				return nil, errors.New("the registry interrupted the upload; repeat the command")
			}
			opened = true
			return io.NopCloser(archive), nil
		})
		if err != nil {
			return err
		}
	}
}
