package cli

// NoDashboardURL is printed in place of the address of a dashboard that is not exposed.
const NoDashboardURL = "none until you run: mesh route expose dashboard HOST"
