package compose

// Reason codes for a blocked module. They are stored, shown to operators and documented with a remedy.
const (
	SecretNotGiven    = "SecretNotGiven"    // an operator must supply the secret and has not
	SecretNotMade     = "SecretNotMade"     // the controller has not generated the secret or credential yet
	SecretNotUsable   = "SecretNotUsable"   // sealed to a key the node no longer has
	Unresolved        = "Unresolved"        // a requirement has no provider
	Ambiguous         = "Ambiguous"         // a requirement has several providers and no binding
	NotBuilt          = "NotBuilt"          // the module has no manifest
	CapabilityMissing = "CapabilityMissing" // the node lacks a required capability
	ClaimHeld         = "ClaimHeld"         // another module on the node holds a port or role that this module claims
	DeviceUnavailable = "DeviceUnavailable" // the devices that the module claims cannot be reserved
	PathConflict      = "PathConflict"      // one of the module's paths is already used by another resource
	SettingMissing    = "SettingMissing"    // a setting without default has no value
	SettingInvalid    = "SettingInvalid"    // a value is not of the setting's type or range
	UnknownReference  = "UnknownReference"  // a ${…} reference cannot be resolved
	PlatformMissing   = "PlatformMissing"   // not built for the node's platform
	ArtifactKeyword   = "ArtifactKeyword"   // a resource in the manifest still refers to an artifact by name; the module must be rebuilt
	SchemaTooNew      = "SchemaTooNew"      // the node's host is too old for the manifest
	NotAllowed        = "NotAllowed"        // the module's environment lacks a permission, or was removed
	NotGranted        = "NotGranted"        // a Compose module uses access to the node that no operator has granted
	ConfigMissing     = "ConfigMissing"     // a Compose file requires a variable that the module's config lacks
	CountRefused      = "CountRefused"      // a container cannot have the number of copies that an operator has set
	DependencyCycle   = "DependencyCycle"   // the module's resources depend on each other in a cycle

	DataElsewhere      = "DataElsewhere"      // the module would start empty, although it has data on another provider or under its old name
	RepositoryChanged  = "RepositoryChanged"  // the module would get the data and secrets of another repository's module
	DatabaseAmbiguous  = "DatabaseAmbiguous"  // the module has several databases, and none is this replica's
	SharingUnsupported = "SharingUnsupported" // the module's database is shared, but the provider accepts only per-node grants

	ControlPlaneOutdated = "ControlPlaneOutdated" // the controller or catalogue is from a release that can no longer use the database
)
