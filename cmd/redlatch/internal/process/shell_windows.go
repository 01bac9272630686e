package process

// Shell is how -c runs its string.
func Shell(command string, _ bool) []string { return []string{"cmd.exe", "/c", command} }
