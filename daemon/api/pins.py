"""Messages with which a submission learns what the names of its images stand for, and nodes which images to keep."""

from typing import Any

from daemon.api.access import InNamespace, OwnNode, Servers, Target
from daemon.api.base import Answer, Empty, IdQuery, Query, Request, Write
from daemon.api.operation import Kind, Operation
from daemon.model.base import Wire
from daemon.model.job import Job
from daemon.model.releases.pins import ImagePin
from plugins.images import ImageOwner, KeptImage, RegistryAnswer


class ImageHostsRequest(Request, frozen=True, kw_only=True):
    """`engine`: the `engine_id` of the caller's own engine, if it has built images."""

    job: Job
    engine: str = ""


class ImageHost(Wire, frozen=True, kw_only=True):
    """A node that could run a task."""

    id: str
    name: str = ""
    arch: str = ""


class TaskImage(Wire, frozen=True, kw_only=True):
    """What the cluster knows about the image of one task of a submitted job."""

    group: str
    task: str
    #: some of the nodes on which the task would run, the likeliest first.
    hosts: tuple[ImageHost, ...] = ()
    #: so many of the first `hosts` run the group now, or its colocated job.
    running_hosts: int = 0
    #: of all nodes on which it would run, in the order of `hosts`.
    architectures: tuple[str, ...] = ()
    #: all of them have the caller's engine, and may use its images; for a colocated job, the one that it is on.
    shares_engine: bool = False
    #: that is not so for every node that could run it.
    has_other_engines: bool = True
    #: of the job's current version, for this name.
    pin: ImagePin | None = None
    #: the current version has this task with this name, and no pin.
    is_unpinned: bool = False
    #: then: (node, allocation) for its running containers.
    containers: tuple[tuple[str, str], ...] = ()


class ImageHostsResponse(Answer, frozen=True, kw_only=True):
    """`can_pin`: for commands of 0.6; the job is not multiregion. `tasks`: those whose image can be pinned."""

    can_pin: bool = False
    tasks: tuple[TaskImage, ...] = ()


class ImageWish(Wire, frozen=True, kw_only=True):
    """What a node is to do. With `pin`, get that image; else with `alloc_id`, pin what it runs; else pin the name."""

    task: str = ""
    pin: ImagePin | None = None
    alloc_id: str = ""
    #: for the name: `always`, `missing` or `never`.
    policy: str = ""


class ImagePrepareRequest(Write, frozen=True, kw_only=True):
    """For one of the `hosts` of a task. The stream has frames of `ImageProgress`."""

    job: Job
    group: str = ""
    node_id: str = ""
    wish: ImageWish = ImageWish()


class ImageProgress(Wire, frozen=True, kw_only=True):
    """The last frame has a `pin`, or the `problem` for which the node has no such image."""

    message: str = ""
    pin: ImagePin | None = None
    problem: str = ""


class NodeImageRequest(Write, frozen=True, kw_only=True):
    """`wish.alloc_id`: with a pin of an upload, an allocation that entitles the node to it."""

    id: str
    owner: ImageOwner
    driver: str
    config: dict[str, Any] = {}
    wish: ImageWish


class ImageCheckRequest(IdQuery, frozen=True, kw_only=True):
    """One task of the job `id`."""

    group: str = ""
    task: str = ""


class ImageCheckResponse(Answer, frozen=True, kw_only=True):
    """`digest`: of the image that the job has; "": it is from no registry, or is unknown."""

    digest: str = ""
    #: about the name, and, if that has moved, about `digest`.
    newest: RegistryAnswer = RegistryAnswer()
    own: RegistryAnswer | None = None


class KeptImagesRequest(Query, frozen=True, kw_only=True):
    node_id: str
    secret_id: str
    images: tuple[KeptImage, ...] = ()


class KeptImagesResponse(Answer, frozen=True, kw_only=True):
    """The requested images that no job needs."""

    unwanted: tuple[KeptImage, ...] = ()


# fmt: off
IMAGE_HOSTS = Operation(
    "Image.Hosts", ImageHostsRequest, ImageHostsResponse, Kind.LEADER_READ,
    needs=InNamespace("register-job", of=Target("submitted job", "job")), http=None)
IMAGE_PREPARE = Operation(
    "Image.Prepare", ImagePrepareRequest, Empty, Kind.IDEMPOTENT, is_stream=True,
    needs=InNamespace("register-job", of=Target("submitted job", "job")), http=None)
IMAGE_CHECK = Operation(
    "Image.Check", ImageCheckRequest, ImageCheckResponse, Kind.LEADER_READ,
    needs=InNamespace("read-job", of=Target("job")), http="GET /v1/encamp/job/{id}/outdated")
NODE_IMAGE_PREPARE = Operation(
    "ClientImage.Prepare", NodeImageRequest, Empty, Kind.IDEMPOTENT, served_by="node", is_stream=True,
    needs=Servers(of=Target("node")), http=None)
NODE_IMAGE_CHECK = Operation(
    "ClientImage.Check", NodeImageRequest, ImageCheckResponse, Kind.READ, served_by="node",
    needs=Servers(of=Target("node")), http=None)
NODE_KEPT_IMAGES = Operation(
    "Node.KeptImages", KeptImagesRequest, KeptImagesResponse, Kind.LEADER_READ, needs=OwnNode(), http=None)
