# Writes the archive's users file, and then runs its arguments. The file needs the digests of tokens that Helm may be unable to read.
# /dev/shm is writable even with a read-only root file system.

# Takes the user's name, the key of its token, and its permissions.
print_user() {
  token=$(tr -d '[:space:]' <"/etc/vt/operator/$2")
  digest=$(printf %s "${token:?the key $2 of the Secret is empty}" | sha256sum)
  printf '\n[[user]]\nname = "%s"\ntoken_sha256 = "%s"\npermissions = [%s]\ntenants = ["*"]\n' "$1" "${digest%% *}" "$3"
}

{
  cat /etc/vt/users/users.toml
  print_user archive-admin token '"admin", "select", "erase"'
  print_user live-deployment live-token '"federate", "insert", "erase"'
} >/dev/shm/auth.toml
exec "$@"
