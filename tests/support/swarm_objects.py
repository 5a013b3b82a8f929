"""A swarm's configs, secrets, services and hosts, in memory."""

from docker.errors import APIError


class Swarm:
    """The objects of a swarm of three hosts. These have no address and start nothing, so no supervisor is asked."""

    def __init__(self):
        self.objects = {"configs": {}, "secrets": {}, "services": {}}
        self.hosts = {name: {"Availability": "active", "Labels": {}} for name in ("vm1", "vm2", "vm3")}
        self.down = set()
        self.index = 0
        self.task_state = None  # of each service's one task, if it has any
        self.task_error = ""

    def __getattr__(self, name):
        verb, _, kind = name.rpartition("_")
        if verb == "remove":
            return self.objects[f"{kind}s"].pop
        return lambda filters: [item for item in self.objects[kind].values() if self._matches(item["Spec"], filters)]

    def inspect_image(self, name):
        return None  # the manager has no images

    def _matches(self, spec, filters):
        present = {*spec["Labels"], *(f"{name}={value}" for name, value in spec["Labels"].items())}
        return present.issuperset(filters.get("label", ())) and filters.get("name", spec["Name"]) == spec["Name"]

    def _add(self, kind, name, **spec):
        if name in self.objects[kind]:
            raise APIError("409", explanation="already exists")
        self.index += 1
        self.objects[kind][name] = {"ID": name, "Version": {"Index": self.index}, "Spec": {"Name": name, **spec}}

    def create_config(self, name, data, labels):
        self._add("configs", name, Labels=labels)

    def create_secret(self, name, data, labels):
        self._add("secrets", name, Labels=labels)

    def create_service(self, name, labels, task_template, **_):
        self._add("services", name, Labels=labels, TaskTemplate=task_template)

    def networks(self, filters):
        return [{"Id": "net"}]

    def tasks(self, filters):
        task = {"CreatedAt": "", "Status": {"State": self.task_state, "Err": self.task_error}}
        return [task | {"ServiceID": name} for name in filters["service"] if self.task_state]

    def nodes(self):
        return [self.inspect_node(name) for name in self.hosts]

    def inspect_node(self, name):
        state = "down" if name in self.down else "ready"
        return {"ID": name, "Version": {"Index": 0}, "Spec": self.hosts[name], "Status": {"State": state}}

    def update_node(self, name, version, spec):
        self.hosts[name] = spec
