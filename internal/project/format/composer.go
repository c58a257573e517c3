package format

// ComposerPackage is a composer.json, or a package in composer.lock.
type ComposerPackage struct {
	Require map[string]string // version ranges by package, including "php" and "ext-NAME"
}

// ComposerLock is a composer.lock, without its packages for development.
type ComposerLock struct {
	Packages []ComposerPackage
	// Overrides holds the versions that Composer assumes instead of the installed ones.
	Overrides any `json:"platform-overrides"`
}
