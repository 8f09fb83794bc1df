"""Certificates from `openssl`."""

import subprocess

ANY_PEER = "DNS:anabranch-peer"


class Authority:
    """A CA with its files in `directory`."""

    def __init__(self, directory, name):
        self.certificate, self.key = directory / f"{name}.crt", directory / f"{name}.key"
        # Python rejects a CA without a key usage.
        self._request(self.certificate, self.key, "-subj", f"/CN={name}", "-addext", "keyUsage=keyCertSign,cRLSign")

    @staticmethod
    def _request(certificate, key, *arguments):
        command = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes"]
        subprocess.run([*command, "-out", certificate, "-keyout", key, *arguments], check=True, capture_output=True)

    def issue(self, stem, names=ANY_PEER, usages="serverAuth,clientAuth"):
        """Writes STEM.crt and STEM.key, and returns their paths."""
        files = stem.with_suffix(".crt"), stem.with_suffix(".key")
        extensions = ["basicConstraints=CA:FALSE", f"extendedKeyUsage={usages}", f"subjectAltName={names}"]
        added = [word for extension in extensions for word in ("-addext", extension)]
        self._request(*files, "-subj", "/CN=node", "-CA", self.certificate, "-CAkey", self.key, *added)
        return files
