"""The rollout screen."""

from fastapi import APIRouter

router = APIRouter()
