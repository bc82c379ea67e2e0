"""Image.* and Node.KeptImages: the servers choose a node, and that node's engine says what a name stands for."""

from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.jobspec.rules.limits import pool_refusal
from daemon.model.defaults import canonicalize
from daemon.model.errors import InvalidInput, NotFound, Unavailable
from daemon.model.job import Job, Task, TaskGroup
from daemon.model.node import Node
from daemon.rpc.dispatch import Call, handles
from daemon.server import places
from daemon.server.auth.node_secret import authenticate
from daemon.server.endpoints.base import Endpoints
from daemon.server.queries import namespace_of
from daemon.state.job_versions import versions_to_return_to
from plugins.images import KeptImage
lazy from daemon.server.pins.hosts import Hosts


class PinEndpoints(Endpoints):
    """A caller reaches only the nodes on which it could run the job."""

    def _hosts(self, job: Job) -> Hosts:
        return Hosts(self._context.state, self._leader().evaluation.tracker.fleet, job)

    def _admitted(self, job: Job, namespace: str) -> Job:
        """Raises: InvalidInput, if its namespace may not use its node pool."""
        state = self._context.state
        job = replace(job, namespace=namespace_of(namespace or job.namespace))
        job = canonicalize(state.scopes.with_pool(job))
        space = state.scopes.namespace(job.namespace)
        if space is not None and (why := pool_refusal(space, job.node_pool)):
            raise InvalidInput(why)
        return places.marked(state, job)

    @handles(api.IMAGE_HOSTS)
    async def hosts(self, request: api.ImageHostsRequest, call: Call) -> api.ImageHostsResponse:
        state = self._context.state
        if request.job.multiregion is not None:
            return api.ImageHostsResponse()
        job = self._admitted(request.job, request.namespace)
        hosts = self._hosts(job)
        tasks = [
            hosts.describe(group, task, request.engine)
            for group in job.task_groups
            for task in group.tasks
            if task.pinnable_image
        ]
        return api.ImageHostsResponse(index=state.index, can_pin=True, tasks=tuple(tasks))

    @handles(api.IMAGE_PREPARE)
    async def prepare(self, request: api.ImagePrepareRequest, call: Call) -> None:
        job = self._admitted(request.job, request.namespace)
        wish = request.wish
        group, task = _find_task(job, request.group, wish.task)
        hosts = self._hosts(job)
        running, others = hosts.nodes(group)
        node = next((node for node in (*running, *others) if node.id == request.node_id), None)
        if node is None:
            raise Unavailable(f"node {request.node_id[:8]} cannot run the group {group.name!r} now")
        if wish.pin is not None:
            wish = replace(wish, alloc_id=hosts.running_alloc(node.id))
        elif wish.alloc_id and (node.id, wish.alloc_id) not in hosts.describe(group, task, "").containers:
            raise NotFound(f"allocation {wish.alloc_id[:8]} no longer runs the task {task.name!r}")
        await self._to_node.ask(api.NODE_IMAGE_PREPARE, self._for_node(node, job, task, wish), node, call)

    @handles(api.IMAGE_CHECK)
    async def check(self, request: api.ImageCheckRequest, call: Call) -> api.ImageCheckResponse:
        """What the registry says of a task's image, to a node that would pull it."""
        job: Job = call.target
        group, task = _find_task(job, request.group, request.task)
        hosts = self._hosts(job)
        running, others = hosts.nodes(group)
        containers = dict(hosts.describe(group, task, "").containers)
        able = [*running, *others]
        node = next((node for node in able if node.id in containers), next(iter(able), None))
        if node is None:
            raise Unavailable("no node that could run it is ready")
        wish = api.ImageWish(task=task.name, pin=task.image_pin, alloc_id=containers.get(node.id, ""))
        return await self._to_node.ask(
            api.NODE_IMAGE_CHECK, self._for_node(node, job, task, wish), node, call
        )

    def _for_node(self, node: Node, job: Job, task: Task, wish: api.ImageWish) -> api.NodeImageRequest:
        return api.NodeImageRequest(
            id=node.id,
            owner=job.image_owner,
            driver=task.driver,
            config=self._logins.config_of(job.namespace, task),
            wish=wish,
        )

    @handles(api.NODE_KEPT_IMAGES)
    async def kept_images(self, request: api.KeptImagesRequest, call: Call) -> api.KeptImagesResponse:
        authenticate(self._context.state, request.node_id, request.secret_id)
        return api.KeptImagesResponse(
            unwanted=tuple(image for image in request.images if not self._is_wanted(image))
        )

    def _is_wanted(self, image: KeptImage) -> bool:
        versions = self._context.state.job_versions(image.namespace, image.job_id)
        pins = (task.image_pin for job in versions_to_return_to(versions) for task in job.tasks)
        return any(
            image.content in pin.contents.values() or pin.digest in image.digests
            for pin in filter(None, pins)
        )


def _find_task(job: Job, group_name: str, task_name: str) -> tuple[TaskGroup, Task]:
    group, task = job.group(group_name), job.task(group_name, task_name)
    if group is None or task is None or not task.pinnable_image:
        raise InvalidInput(
            f"the group {group_name!r} has no task {task_name!r} with an image that can be pinned"
        )
    return group, task
