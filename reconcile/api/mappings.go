package api

// ImageMapping makes an image name resolve to an image in the mesh's registry, so that it is not pulled from
// an external registry.
type ImageMapping struct {
	Name   string `json:"name"`   // image name
	Digest string `json:"digest"` // digest of the image in the mesh's registry
}

// ImageMappingsOut holds the image mappings, sorted by name.
type ImageMappingsOut struct {
	Mappings []ImageMapping `json:"mappings"`
}

// ImageRef identifies an [ImageMapping] by its image name.
type ImageRef struct {
	Name string `json:"name"` // image name
}

// ImageChunkSize is the number of bytes of an image blob to upload per API request.
const ImageChunkSize = 5 << 20

// ImageChunkIn uploads the next chunk of a blob during an image import. The blob is a layer or the image's config.
type ImageChunkIn struct {
	Name    string `json:"name"`              // name under which the image is imported
	Digest  string `json:"digest"`            // digest of the whole blob
	Session string `json:"session,omitempty"` // upload session returned in the previous chunk's response
	Data    []byte `json:"data"`              // the chunk; the CLI sends 5 MiB at a time
	Last    bool   `json:"last,omitempty"`    // this chunk completes the blob
}

// ImageChunkOut is the response to an uploaded image chunk.
type ImageChunkOut struct {
	Session  string `json:"session,omitempty"` // identifies the upload; send it with the next chunk
	Complete bool   `json:"complete"`          // the registry has the whole blob, so the client can skip the remaining chunks
}

// ImageMapIn finishes an image import: it makes an image name resolve to the image whose blobs were just
// uploaded.
type ImageMapIn struct {
	Name string `json:"name"` // name under which the image is imported
	// Documents are the image's OCI manifests and indexes. An index must come after the documents that it
	// refers to. The last document is the root, which the image name will point to.
	Documents [][]byte `json:"documents"`
}
