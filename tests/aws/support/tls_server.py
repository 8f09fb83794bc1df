"""One `anabranch server` that requires TLS, on ports that stay the same after a restart."""

from authorities import Authority
from cluster import free_address
from node import Node, binary

REGION = "eu-north-1"


class TlsServer(Node):
    """Its key is `admin` with the secret `first`. Clients trust `bundle`."""

    def __init__(self, folder, names="IP:127.0.0.1"):
        super().__init__(folder / "server")
        self.folder = folder
        self.bundle = folder / "bundle.crt"
        self.configure(data_dir=self.data_dir, listen=free_address(), tls_listen=free_address(), groups=1)
        self.configure(require_tls="true", region=REGION, access_key="admin", secret_key="first")
        self.replace_authority("first", names)

    def configure(self, **keys):
        self.environment |= {f"ANABRANCH_SERVER_{key.upper()}": str(value) for key, value in keys.items()}

    def replace_authority(self, name, names="IP:127.0.0.1"):
        authority = Authority(self.folder, name)
        certificate, key = authority.issue(self.folder / "node", names)
        self.configure(tls_certificate=certificate, tls_key=key)
        self.bundle.write_text(authority.certificate.read_text())

    def variables(self):
        """Those of a client."""
        secret = self.environment["ANABRANCH_SERVER_SECRET_KEY"]
        key = {"AWS_ACCESS_KEY_ID": "admin", "AWS_SECRET_ACCESS_KEY": secret}
        return key | {"AWS_REGION": REGION, "ANABRANCH_CA_FILE": str(self.bundle)}

    def command(self):
        return [binary(), "server", "--bootstrap"]

    def __enter__(self):
        return self.start()

    def __exit__(self, *_failure):
        self.end()
