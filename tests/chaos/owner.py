"""What the owner of a stream changes while it is used: how long records are kept, and whether they are encrypted."""

import math
import random
import time

import cluster as clusters
import history

HOURS = 24, 8_760
KEY = {"EncryptionType": "KMS", "KeyId": "alias/aws/kinesis"}
# Another change is under way, or the one before was not heard of.
REFUSALS = {"ResourceInUseException", "InvalidArgumentException"}
# Told of a stream that is as it is wanted.
IS_PLAIN = "Cannot stop encrypting an unencrypted stream."
# How often the encryption is changed while things go wrong. It may be 25 times a day: the rest is for the end.
SWITCHES_MAX = 20
# A node works on a call for 30 s, and 5 s more if it has to. What has not happened by then never will.
LATE_SECONDS_MAX = 35
# How long a calm cluster may take for a change.
CHANGES_SECONDS_MAX = 60


class Owner:
    """`settings` is what was acknowledged last; None since a call whose outcome is unknown, until one is acknowledged
    that began when the other could not take effect any more. `seconds` is how long things go wrong: the changes of the
    encryption are spread over it."""

    def __init__(self, cluster, stream, seed, seconds):
        self.stream = stream
        self.rng = random.Random(f"owner {seed}")
        self.connections = history.Connections(cluster, self.rng, 1)
        self.settings = {"RetentionPeriodHours": HOURS[0], "EncryptionType": "NONE"}
        # When an outcome became unknown, by setting.
        self.unknown_at = dict.fromkeys(self.settings, -math.inf)
        self.hours = HOURS[0]
        self.made = 0
        self.began, self.seconds, self.switches = time.monotonic(), seconds, 0

    def step(self):
        """One change, which may fail."""
        if self.rng.random() < 0.5 or not self._may_switch():
            self._keep_for(self.rng.randint(*HOURS))
        else:
            self.switches += 1
            self._encrypt(self.rng.choice(["KMS", "NONE"]))

    def change_once_more(self, summary, calm_since):
        """Makes one more change of each kind, which a calm cluster has to take, and looks for both; before that, for
        what was acknowledged while things went wrong. `summary` tells the stream as it is."""
        if None in self.settings.values():
            time.sleep(max(0, calm_since + LATE_SECONDS_MAX - time.monotonic()))
        self._check({setting: value for setting, value in self.settings.items() if value is not None}, summary)
        hours, encryption = self.rng.randint(*HOURS), self.rng.choice(["KMS", "NONE"])

        def keeps():
            self.hours = summary()["RetentionPeriodHours"]
            return self._keep_for(hours)

        clusters.wait_until(keeps, f"records to be kept for {hours} hours", CHANGES_SECONDS_MAX)
        clusters.wait_until(lambda: self._encrypt(encryption), f"encryption {encryption}", CHANGES_SECONDS_MAX)
        self._check({"RetentionPeriodHours": hours, "EncryptionType": encryption}, summary)

    def _check(self, acknowledged, summary):
        """Nothing that was acknowledged is lost. The node that is asked may hear of it a moment later."""

        def is_in_force():
            told = summary()
            return all(told[setting] == value for setting, value in acknowledged.items())

        clusters.wait_until(is_in_force, lambda: f"{acknowledged} to be in force: {summary()}", CHANGES_SECONDS_MAX)

    def _may_switch(self):
        gone = (time.monotonic() - self.began) / self.seconds
        return self.switches < SWITCHES_MAX * min(gone, 1)

    def _keep_for(self, hours):
        change = "Increase" if hours >= self.hours else "Decrease"
        operation, request = f"{change}StreamRetentionPeriod", {"RetentionPeriodHours": hours}
        return self._change(operation, request, "RetentionPeriodHours", hours)

    def _encrypt(self, encryption):
        operation = "StopStreamEncryption" if encryption == "NONE" else "StartStreamEncryption"
        return self._change(operation, KEY, "EncryptionType", encryption)

    def _change(self, operation, request, setting, value):
        """Whether the stream is as wanted for certain."""
        began = time.monotonic()
        answer = self.connections.call(operation, {"StreamName": self.stream, **request})
        is_unknown = answer is None or answer.status >= 500
        if is_unknown:
            self.connections.close()
            self.settings[setting], self.unknown_at[setting] = None, time.monotonic()
        elif answer.status != 200:
            code, message = answer.error()
            assert code in REFUSALS, (code, message)
            return message == IS_PLAIN
        else:
            self.made += 1
            if began > self.unknown_at[setting] + LATE_SECONDS_MAX:
                self.settings[setting] = value
        if setting == "RetentionPeriodHours":
            self.hours = value
        return not is_unknown
