package schema

const (
	// CapabilityCopies is reported by a host that replaces the copies of a container one at a time, and groups them for the ingress.
	CapabilityCopies = "container-copies"
	// LabelCopyOf marks a container as a further copy of another. It holds the name of the first copy, without its module.
	LabelCopyOf = "mesh.copy-of"
)
