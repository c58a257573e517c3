package api

// ImageMapping is an image name that resolves in the mesh's registry instead of an outside one.
type ImageMapping struct {
	Name   string `json:"name"`
	Digest string `json:"digest"`
}

// ImageMappingsOut lists mappings by name.
type ImageMappingsOut struct {
	Mappings []ImageMapping `json:"mappings"`
}

// ImageRef names a mapping.
type ImageRef struct {
	Name string `json:"name"`
}

// ImageChunkSize is the size in bytes of a chunk that fits a request.
const ImageChunkSize = 5 << 20

// ImageChunkIn is the next chunk of a layer or config of the image that will be called Name.
type ImageChunkIn struct {
	Name    string `json:"name"`
	Digest  string `json:"digest"`            // digest of the whole blob
	Session string `json:"session,omitempty"` // from the previous chunk's response
	Data    []byte `json:"data"`
	Last    bool   `json:"last,omitempty"`
}

// ImageChunkOut continues an upload.
type ImageChunkOut struct {
	Session  string `json:"session,omitempty"`
	Complete bool   `json:"complete"` // the registry has the blob; send no more of it
}

// ImageMapIn maps a name to an image whose blobs were uploaded.
type ImageMapIn struct {
	Name string `json:"name"`
	// Documents are the image's manifests and indexes, children first. The last one gets the name.
	Documents [][]byte `json:"documents"`
}
